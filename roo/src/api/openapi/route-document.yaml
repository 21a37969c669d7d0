# The fields of docs/reference/route-document.md. A test compares the two.
components:
  schemas:
    OptionalRouteDocument: {oneOf: [{$ref: RouteDocument}, {type: "null"}]}
    RouteDocument:
      type: object
      description: The value of a key `com.roo.host:<rule>`. Unknown fields are refused.
      allOf: [{$ref: PolicyDocument}]
      properties:
        to:
          type: [array, string]
          description: 1 to 64 destination URLs.
          items: {type: [string, object], properties: {url: {type: string}, weight: {type: integer, minimum: 0, maximum: 100}}}
        balance: {enum: [round-robin, least-requests, latency, hash]}
        ejection: {$ref: Ejection}
        connect_timeout: {$ref: Duration}
        response_timeout: {$ref: Duration}
        replacement_timeout: {$ref: Duration}
        body_timeout: {$ref: Duration}
        tunnel_timeout: {$ref: Duration}
        idle_timeout: {$ref: Duration}
        request_id: {enum: [replace, keep]}
        allow_addresses: {$ref: Words, description: Networks exempt from the address filter; administrators only.}
        send_proxy: {enum: [v1, v2]}
        protocol: {enum: [http/1.1, h2]}
        source: {type: string}
        tls:
          type: object
          description: TLS to the upstream.
          properties: {ca: {type: string}, server_name: {type: string}, client_certificate: {type: string}, insecure: {type: boolean}}
        client_tls:
          type: object
          properties: {min_version: {type: [string, number], examples: ["1.3"]}, ca: {type: string}, optional: {type: boolean}}
        certificate_key: {type: string, examples: [p256, p256+rsa2048]}
        match: {$ref: Match}
        priority: {type: integer}
        weight: {type: integer, minimum: 0, maximum: 100}
        closed: {type: string, description: Why the rule answers 503.}
        policies: {$ref: Words, description: Named policies to merge in.}
        terminate_tls: {type: boolean, description: TCP only.}
        max_connections: {type: integer, description: TCP and UDP only.}
    Words: {type: [array, string], items: {type: string}, description: A list or one comma-separated string.}
    Ejection:
      type: object
      properties: {failures: {type: integer}, backoff: {$ref: Duration}, backoff_max: {$ref: Duration}, percent_max: {type: integer}}
    Match:
      type: object
      properties:
        exact: {type: string}
        prefix: {type: string}
        regex: {type: string}
        methods: {$ref: Words}
        headers: {$ref: ValueConditions}
        query: {$ref: ValueConditions}
        clients: {$ref: Words}
        not: {$ref: Matches}
        any: {$ref: Matches}
        all: {$ref: Matches}
    Matches: {oneOf: [{$ref: Match}, {type: array, items: {$ref: Match}}]}
    ValueConditions:
      type: object
      description: By name an exact value, a regular expression, or whether it is present.
      additionalProperties: {type: [string, boolean, object], properties: {regex: {type: string}}}
    PolicyDocument:
      type: object
      properties:
        allow_clients: {$ref: Words}
        deny_clients: {$ref: Words}
        auth:
          type: [object, string]
          description: "`none` marks a rule as open on purpose."
          properties:
            basic: {$ref: Words, description: "`user:hash` from `htpasswd`."}
            realm: {type: string}
            forward: {type: [object, string], properties: {url: {type: string}, copy_headers: {$ref: Words}, timeout: {$ref: Duration}}}
            jwt:
              type: object
              properties:
                jwks_url: {type: string}
                key: {type: string}
                algorithms: {$ref: Words}
                issuer: {type: string}
                audience: {$ref: Words}
                claims_to_headers: {$ref: StringMap}
        rate_limit: {oneOf: [{$ref: RateLimit}, {type: array, items: {$ref: RateLimit}}]}
        max_in_flight: {type: integer}
        max_body_bytes: {type: [integer, string], examples: [10MB]}
        maintenance: {oneOf: [{$ref: Maintenance}, {type: boolean}]}
        redirect: {oneOf: [{$ref: Redirect}, {type: array, items: {$ref: Redirect}}]}
        strip_prefix: {type: [object, boolean], properties: {location: {type: boolean}, cookie_path: {type: boolean}}}
        rewrite: {oneOf: [{$ref: Rewrite}, {type: array, items: {$ref: Rewrite}}]}
        headers: {type: object, properties: {request: {$ref: HeaderEdits}, response: {$ref: HeaderEdits}}}
        hsts:
          type: [object, boolean]
          properties: {max_age: {$ref: Duration}, include_subdomains: {type: boolean}, preload: {type: boolean}}
        cors:
          type: object
          properties:
            origins: {$ref: Words}
            methods: {$ref: Words}
            headers: {$ref: Words}
            expose_headers: {$ref: Words}
            credentials: {type: boolean}
            max_age: {$ref: Duration}
        compress: {type: boolean}
        error_pages: {type: [object, string], properties: {url: {type: string}, html: {type: string}, status: {$ref: Statuses}}}
        sticky: {type: [object, boolean], properties: {cookie: {type: string}, max_age: {$ref: Duration}}}
        hash_by: {type: string, examples: [client, path, "header:NAME", "cookie:NAME", "query:NAME"]}
        slow_start: {$ref: Duration}
        health:
          type: [object, string]
          properties:
            path: {type: string}
            tcp: {type: boolean}
            grpc: {type: [boolean, string]}
            status: {$ref: Statuses}
            interval: {$ref: Duration}
            timeout: {$ref: Duration}
            rise: {type: integer}
            fall: {type: integer}
            port: {type: integer}
            host: {type: string}
    Statuses: {type: [array, string, integer], items: {type: [string, integer]}, examples: [500-599]}
    RateLimit:
      type: [object, string]
      properties:
        rate: {type: string, examples: [100/m, 5/10s]}
        burst: {type: integer}
        by: {type: string, examples: [client, "header:NAME", user, route]}
        scope: {enum: [node, cluster]}
    Maintenance:
      type: object
      properties: {message: {type: string}, retry_after: {$ref: Duration}, hold: {$ref: Duration}, allow_clients: {$ref: Words}}
    Redirect:
      type: [object, string]
      properties: {to: {type: string}, status: {enum: [301, 302, 303, 307, 308]}, from: {type: string}}
    Rewrite: {type: object, required: all, properties: {from: {type: string}, to: {type: string}}}
    HeaderEdits:
      type: object
      properties:
        set: {$ref: StringMap}
        add: {type: object, additionalProperties: {type: [string, array], items: {type: string}}}
        remove: {$ref: Words}
