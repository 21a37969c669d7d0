// The responses that forms and the pages for policies, sites, tokens and domains read. For the type checker only.

declare namespace Api {
  interface Field {
    path: string;
    group: string;
    kind: string;
    keyword: string | null;
    repeated: boolean;
    help: string;
    common_names: string[];
    default: string;
    required: boolean;
    secret: boolean;
    in_policy: boolean;
    transports: string[];
    examples: unknown[];
    schema: { enum?: string[] };
  }

  interface DryRun {
    changes: { field: string; from: unknown; to: unknown }[];
    weakens: string[];
    closes: string[];
    warnings: string[];
    rule?: string;
    name?: string;
  }

  interface Policy {
    name: string;
    revision: number;
    used_by: number;
    policy: RouteDocument | null;
    error: string | null;
    routes?: string[];
  }

  interface SiteVersion {
    id: string;
    published: string;
    by: string;
    files: number;
    size: number;
  }

  interface Site {
    name: string;
    current: SiteVersion | null;
    previous: SiteVersion | null;
  }

  interface Sites {
    sites: Site[];
    stored_bytes: number;
    bytes_max: number;
  }

  interface Token {
    name: string;
    hosts: string[];
    sites: string[];
    read: string[];
    write: string[];
    admin: boolean;
    export: boolean;
    expires: string | null;
    state: string;
  }

  interface Domain {
    name: string;
    route: string;
    source: string;
    status: string;
    detail?: string;
  }
}
