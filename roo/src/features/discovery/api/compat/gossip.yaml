title: Gossip registry
intro: See [Migrate from the gossip registry](../how-to/other-registries.md#migrate-from-the-gossip-registry). An error has only the field `error`.
errors:
  application/json: {schema: {$ref: GossipError}}
paths:
  /registry/list:
    get:
      operationId: listAddresses
      summary: instances by address
      x-access: key
      responses: {"200": {description: One entry per address., json: {type: object, additionalProperties: {$ref: RegisteredAddress}}}}
  /registry/register_instance:
    x-aliases: [/register/register_instance]
    post:
      operationId: registerAddress
      summary: register or heartbeat
      x-access: key
      requestBody: {required: true, json: {$ref: NewAddress}}
      responses: {"200": {$ref: Done}}
      x-errors: {"400": [bad-instance]}
  /registry/perform_update:
    x-aliases: [/registry/perform_udpate, /perform_update, /perform_udpate]
    post: {operationId: gossip, summary: run a round of gossip, x-access: key, responses: {"200": {$ref: Gossiped}}}
    get: {operationId: gossipByGet, summary: run a round of gossip, x-access: key, responses: {"200": {$ref: Gossiped}}}
components:
  responses:
    Gossiped: {description: The outcome of the round., json: {$ref: GossipRound}}
