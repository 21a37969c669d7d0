# The head of the OpenAPI document and the components that several areas share. mod.rs explains the shorthands.
openapi: 3.1.0
info:
  title: Roo HTTP API
  description: >-
    Every node serves this API and forwards to the leader where needed. An operation's security requirement and `x-access` name the
    access it needs: `open` (anyone), `read` (any accepted caller), `key` (by the token's key prefixes), `admin` or `export`.
    Without a token, only the health checks and the dashboard's files and login are open, and lists obey token scopes. On an
    unlocked API, a caller on a private network may read without a token, and may do all but export while no secret or token is configured.
    Every `GET` also answers `HEAD`. Every response has `X-Request-Id`, and for an accepted caller `X-Roo-Revision`.
  license: {name: MIT or Apache-2.0, identifier: MIT OR Apache-2.0}
servers:
  - {url: /, description: "This node, on port 6299 by default"}
# The titles of the areas, in the order of the reference.
tags:
  - name: Health and diagnostics
  - name: Routes
  - name: Sites
  - name: Customer domains
  - name: Traffic and problems
  - name: Bans
  - name: Cache
  - name: Services
  - name: Key-value store
  - name: Certificates
  - name: Cluster
  - name: Settings
  - name: Access
  - name: Lobby
  - name: Hound Dog
  - name: Gossip registry
components:
  securitySchemes:
    token:
      type: http
      scheme: bearer
      description: The root token, which `roo token` prints, or one from `roo token add`. The scheme `Token` works like `Bearer`.
    session:
      type: apiKey
      in: cookie
      name: __Host-roo-session
      description: A dashboard session; the name is `roo-session` over plain HTTP. Writes also need the header `X-Roo-CSRF`, and on the API port all calls do.
  parameters:
    Limit: {name: limit, in: query, description: The most items to return., schema: {type: integer, minimum: 1}}
    Cursor: {name: cursor, in: query, description: The cursor of the previous page., schema: {type: string}}
    PrevRevision:
      name: prev_revision
      in: query
      description: Write only if the last write was at this revision; 0 if the key must not exist.
      schema: {type: integer, minimum: 0}
    Confirm: {name: confirm, in: query, description: Write although a route would lose a protection., schema: {type: boolean}}
    IfMatch: {name: If-Match, in: header, description: "`*`, or the `ETag` that the key must have.", schema: {type: string}}
    IfNoneMatch: {name: If-None-Match, in: header, description: "`*`, or tags that the key must not have.", schema: {type: string}}
  headers:
    RevisionHeader: {description: The revision of the store., schema: {type: integer}}
    TotalHeader: {description: The number of matches on all pages., schema: {type: integer}}
    CursorHeader: {description: "The `cursor` of the next page, if there is one.", schema: {type: string}}
  responses:
    Done: {description: Done., json: {$ref: Ok}}
    Text: {description: Plain text., content: {text/plain: {schema: {type: string}}}}
    WebSocket: {description: The connection is now a WebSocket.}
  schemas:
    Strings: {type: array, items: {type: string}}
    StringMap: {type: object, additionalProperties: {type: string}}
    Duration: {type: [string, number], description: "Such as `500ms`, `30s` or `90d`, or a number of seconds."}
    Base64: {type: string, contentEncoding: base64}
