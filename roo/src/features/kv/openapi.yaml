title: Key-value store
intro: The [store guide](../how-to/key-value-store.md) explains the parameters. Prefixes may be empty.
paths:
  /roo/v1/kv/{key}:
    parameters: [{name: key, in: path, required: true, description: "Up to 4,096 bytes; it may contain `/`.", schema: {type: string}}]
    get:
      operationId: getValue
      summary: the raw value
      x-access: key
      parameters: [{$ref: Level}, {$ref: IfMatch}, {$ref: IfNoneMatch}]
      responses:
        "200":
          description: The value.
          headers:
            ETag: {description: The revision of the last write in quotes., schema: {type: string}}
            X-Roo-Revision: {$ref: RevisionHeader}
            X-Roo-Mod-Revision: {schema: {type: integer}}
            X-Roo-Create-Revision: {schema: {type: integer}}
            X-Roo-Version: {schema: {type: integer}}
            X-Roo-Lease: {schema: {type: string}}
          content: {application/octet-stream: {schema: {type: string, format: binary}}}
        "304": {description: The key has a tag of `If-None-Match`.}
      x-errors: {"400": [bad-condition, bad-key, bad-origin, bad-query], "404": [not-found], "412": [conflict]}
    put:
      operationId: putValue
      summary: write the raw body
      x-access: key
      parameters:
        - {name: lease, in: query, description: Delete the key when this lease ends., schema: {type: string}}
        - {$ref: Prev}
        - {$ref: PrevRevision}
        - {$ref: Confirm}
        - {$ref: IfMatch}
        - {$ref: IfNoneMatch}
      requestBody:
        description: Any bytes. A key `com.roo.host:<rule>` takes a destination URL or a route document.
        content: {application/octet-stream: {schema: {type: string, format: binary}}}
        json: {$ref: RouteDocument}
      responses: {"200": {description: Done., json: {$ref: KeyChanged}}}
      x-errors:
        "400": [bad-condition, bad-key, bad-lease, bad-origin, bad-query, bad-route]
        "403": [reserved-key]
        "404": [lease-not-found]
        "409": [feature-level, protection-lost, reserved-host]
        "412": [conflict]
        "504": [answer-dropped, outcome-unknown]
        "507": [disk-full, store-full]
    delete:
      operationId: deleteValue
      summary: delete
      x-access: key
      parameters: [{$ref: Prev}, {$ref: PrevRevision}, {$ref: Confirm}, {$ref: IfMatch}]
      responses: {"200": {description: Done., json: {$ref: KeyChanged}}}
      x-errors: {"400": [bad-condition, bad-key, bad-origin, bad-query], "403": [reserved-key], "404": [not-found], "409": [protection-lost], "412": [conflict]}
  /roo/v1/kvs/{prefix}:
    x-aliases: [/roo/v1/kvs, /roo/v1/kvs/]
    parameters: [{$ref: Prefix}]
    get:
      operationId: listKeys
      summary: list
      x-access: key
      parameters:
        - {$ref: Limit}
        - {$ref: Cursor}
        - {name: meta, in: query, description: Return entries instead of values., schema: {type: boolean}}
        - {$ref: Level}
      responses: {"200": {description: A page of the keys that the caller may read., json: {$ref: KeyPage}}}
      x-errors: {"400": [bad-key, bad-query]}
  /roo/v1/watch/{prefix}:
    x-aliases: [/roo/v1/watch, /roo/v1/watch/]
    parameters: [{$ref: Prefix}]
    get:
      operationId: watch
      summary: watch
      description: as server-sent events or a WebSocket
      x-access: key
      parameters:
        - {name: from, in: query, description: "A revision or `now`. Without it, all present keys come first.", schema: {type: string}}
        - {$ref: Prev}
        - {name: progress, in: query, description: "The interval of progress events, 100ms to 1h.", schema: {type: string, default: 10s}}
        - {name: Last-Event-ID, in: header, description: Resume after this revision., schema: {type: integer}}
      responses:
        "101": {$ref: WebSocket, description: "Each line of a message is `{event, data, id}`."}
        "200":
          description: >-
            The events `put`, `delete`, `expire`, `synced` and `progress`, and as the last one `compacted`, `behind`, `stale` or `denied`.
            Their data is a `WatchEvent`.
          content: {text/event-stream: {schema: {type: string}}}
      x-errors: {"400": [bad-key, bad-query], "410": [compacted]}
  /roo/v1/txn:
    post:
      operationId: transact
      summary: run a transaction
      x-access: key
      parameters: [{$ref: Confirm}]
      requestBody: {required: true, json: {$ref: Transaction}}
      responses: {"200": {description: The outcome., json: {$ref: TransactionResult}}}
      x-errors:
        "400": [bad-key, bad-lease, bad-origin, bad-route, bad-txn]
        "403": [reserved-key]
        "404": [lease-not-found]
        "409": [feature-level, protection-lost, reserved-host]
        "504": [answer-dropped, outcome-unknown]
        "507": [disk-full, store-full]
  /roo/v1/leases:
    get:
      operationId: listLeases
      summary: list
      x-access: read
      parameters: [{$ref: Limit}, {$ref: Cursor}, {$ref: Level}]
      responses: {"200": {description: A page of leases., json: {$ref: LeasePage}}}
      x-errors: {"400": [bad-lease, bad-query]}
    post:
      operationId: grantLease
      summary: grant
      x-access: key
      requestBody: {required: true, json: {$ref: NewLease, examples: [{ttl: 30s}]}}
      responses: {"200": {description: The lease., json: {$ref: LeaseState}}}
      x-errors: {"400": [bad-body, bad-ttl]}
  /roo/v1/leases/{id}:
    parameters: [{$ref: LeaseId}]
    get:
      operationId: getLease
      summary: one lease
      description: "`ttl` and `left` in seconds"
      x-access: key
      parameters: [{name: keys, in: query, description: Also list its readable keys., schema: {type: boolean}}]
      responses: {"200": {description: The lease., json: {$ref: LeaseState}}}
      x-errors: {"400": [bad-lease, bad-query], "404": [lease-not-found]}
    delete:
      operationId: revokeLease
      summary: revoke
      x-access: key
      responses: {"200": {description: The lease and its keys are deleted., json: {$ref: Written}}}
      x-errors: {"400": [bad-lease], "403": [reserved-key], "404": [lease-not-found]}
  /roo/v1/leases/{id}/keepalive:
    parameters: [{$ref: LeaseId}]
    post:
      operationId: keepLeaseAlive
      summary: restart the TTL
      x-access: key
      responses: {"200": {description: The lease., json: {$ref: LeaseState}}}
      x-errors: {"400": [bad-lease], "403": [reserved-key], "404": [lease-not-found]}
components:
  parameters:
    Prefix: {name: prefix, in: path, required: true, schema: {type: string}}
    LeaseId: {name: id, in: path, required: true, description: Up to 16 hexadecimal digits., schema: {type: string}}
    Level: {name: level, in: query, description: The read's consistency., schema: {enum: [linearizable, leader, stale], default: linearizable}}
    Prev: {name: prev, in: query, description: Also return the previous entry., schema: {type: boolean}}
