title: Hound Dog
intro: See [the differences from Hound Dog](discovery.md#hound-dog). Errors are plain text.
errors:
  text/plain: {schema: {type: string}}
paths:
  /etcd/register:
    get:
      operationId: registerByWebSocket
      summary: a WebSocket that registers an instance while it is open
      x-access: key
      parameters:
        - {name: service, in: query, required: true, schema: {type: string}}
        - {name: ip, in: query, required: true, schema: {type: string}}
        - {name: port, in: query, required: true, schema: {type: integer, minimum: 1, maximum: 65535}}
        - {name: monitor, in: query, description: Further comma-separated services to subscribe to., schema: {type: string}}
      responses: {"101": {$ref: WebSocket}}
      x-errors: {"400": [bad-query, websocket-needed]}
  /etcd/monitor:
    get:
      operationId: monitorServices
      summary: a WebSocket that subscribes to services
      x-access: key
      parameters: [{name: monitor, in: query, required: true, description: Up to 256 comma-separated services., schema: {type: string}}]
      responses: {"101": {$ref: WebSocket}}
      x-errors: {"400": [bad-query, websocket-needed]}
  /etcd/event:
    post:
      operationId: publishEvent
      summary: send an event to subscribers
      x-access: key
      requestBody: {required: true, json: {$ref: NewEvent}}
      responses: {"200": {description: It was sent.}}
      x-errors: {"400": [bad-body, bad-query]}
  /etcd/services:
    x-aliases: [/etcd/services/]
    get:
      operationId: listServiceNames
      summary: the services with an instance that is up
      x-access: key
      responses: {"200": {description: Their names., json: {$ref: ServiceNames}}}
  /etcd/services/{service}:
    parameters: [{$ref: ServiceName}]
    get:
      operationId: listEndpoints
      summary: their addresses
      x-access: key
      parameters: [{name: bare, in: query, description: Return the array alone., schema: {type: boolean}}]
      responses: {"200": {description: The instances that are up., json: {$ref: Endpoints}}}
      x-errors: {"400": [bad-query]}
  /etcd/leader:
    get:
      operationId: getLeader
      summary: the IDs of the leader and of this node or agent
      x-access: read
      responses: {"200": {description: The IDs., json: {$ref: Leader}}}
      x-errors: {"503": [no-leader]}
  /etcd/version:
    get:
      operationId: getVersion
      summary: the version
      x-access: read
      responses: {"200": {description: Roo's version., json: {$ref: ApiVersion}}}
  /version:
    get:
      operationId: getApplication
      summary: the name and version
      x-access: read
      responses: {"200": {description: Roo's version., json: {$ref: Application}}}
