title: Lobby
intro: See [the differences from Lobby](discovery.md#lobby). A refusal is always 403; other errors are plain text.
errors:
  text/plain: {schema: {type: string}}
  application/json: {schema: {type: object, required: [message], properties: {message: {const: access denied}, hint: {type: string}}}}
paths:
  /:
    get:
      operationId: getRoot
      summary: all hosts
      description: a client that accepts HTML gets the dashboard's page, which is open
      x-access: key
      responses:
        "200": {description: The hosts or the page., json: {type: array, items: {$ref: Host}}, content: {text/html: {schema: {type: string}}}}
  /v1/discovery:
    get:
      operationId: getLocalHost
      summary: the local host
      x-access: key
      responses: {"200": {description: The host., json: {$ref: Host}}}
  /v1/discoveries:
    get:
      operationId: listHosts
      summary: all hosts
      x-access: key
      parameters:
        - {name: labels, in: query, description: "Only hosts with one of these comma-separated labels, and only these labels.", schema: {type: string}}
        - {name: prefixes, in: query, description: The same by the beginning of a label., schema: {type: string}}
      responses: {"200": {description: The hosts., json: {type: array, items: {$ref: Host}}}}
      x-errors: {"400": [bad-query]}
  /v1/resolve:
    get:
      operationId: resolveLabel
      summary: the names of the hosts with a label
      x-access: key
      parameters: [{name: label, in: query, schema: {type: string}}]
      responses: {"200": {description: Host names., json: {$ref: Strings}}}
  /v1/prometheus/{name}:
    parameters: [{name: name, in: path, required: true, description: The group., schema: {type: string}}]
    get:
      operationId: listHostTargets
      summary: a group's targets for Prometheus
      x-access: key
      responses: {"200": {description: One target group per host., json: {type: array, items: {$ref: LobbyTargetGroup}}}}
  /v1/labels:
    post:
      operationId: addLabels
      summary: add run-time labels to the local host, one per line
      x-access: key
      requestBody: {$ref: Labels}
      responses: {"200": {$ref: Text}}
      x-errors: {"400": [bad-body]}
    delete:
      operationId: removeLabels
      summary: remove them
      x-access: key
      requestBody: {$ref: Labels}
      responses: {"200": {$ref: Text}}
      x-errors: {"400": [bad-body]}
components:
  requestBodies:
    Labels: {required: true, description: One label per line., content: {text/plain: {schema: {type: string}}}}
