title: Cluster
paths:
  /roo/v1/nodes:
    get:
      operationId: listNodes
      summary: members
      x-access: read
      responses: {"200": {description: The members., json: {type: array, items: {$ref: NodeDetails}}}}
  /roo/v1/nodes/{id}:
    parameters: [{$ref: NodeId}]
    delete:
      operationId: removeNode
      summary: remove
      x-access: admin
      parameters: [{name: force, in: query, description: Remove it although it is up., schema: {type: boolean}}]
      responses: {"200": {$ref: Done}}
      x-errors: {"400": [bad-id, bad-query], "404": [no-such-node], "409": [node-is-up, unsafe-change]}
  /roo/v1/remove:
    post:
      operationId: removeNamedNode
      summary: remove, in the legacy form
      description: the body is an ID, or an object
      x-access: admin
      requestBody:
        required: true
        content: {text/plain: {schema: {$ref: Id}}}
        json: {$ref: NodeRemoval, examples: [{node: ID, force: false}]}
      responses: {"200": {$ref: Done}}
      x-errors: {"400": [bad-body, bad-id], "404": [no-such-node], "409": [node-is-up, unsafe-change]}
  /roo/v1/join:
    post:
      operationId: join
      summary: legacy join
      description: 200 if the node is a member already; adds none
      x-links: {legacy: "legacy-roo.md#api"}
      x-access: read
      requestBody: {required: true, description: The node's status., json: {$ref: Join}}
      responses: {"200": {description: The node is a member.}}
      x-errors: {"400": [bad-body, not-joined]}
  /roo/v1/nodes/{id}/promote:
    parameters: [{$ref: NodeId}]
    post:
      operationId: promoteNode
      summary: make a voter
      x-access: admin
      responses: {"200": {$ref: Done}}
      x-errors: {"400": [bad-id], "404": [no-such-node], "409": [unsafe-change]}
  /roo/v1/nodes/{id}/demote:
    parameters: [{$ref: NodeId}]
    post:
      operationId: demoteNode
      summary: make a learner
      x-access: admin
      responses: {"200": {$ref: Done}}
      x-errors: {"400": [bad-id], "404": [no-such-node], "409": [unsafe-change]}
  /roo/v1/nodes/{id}/transfer:
    parameters: [{$ref: NodeId}]
    post:
      operationId: transferLeadershipToNode
      summary: transfer leadership to this node
      x-access: admin
      responses: {"200": {$ref: Done}}
      x-errors: {"400": [bad-id], "404": [no-such-node], "409": [unsafe-change]}
  /roo/v1/nodes/transfer:
    post:
      operationId: transferLeadership
      summary: transfer leadership to any voter
      x-access: admin
      responses: {"200": {$ref: Done}}
      x-errors: {"409": [unsafe-change]}
  /roo/v1/rescue:
    post:
      operationId: rescue
      summary: recover from quorum loss
      x-access: admin
      requestBody: {required: true, json: {$ref: Rescue, examples: [{"yes": true}]}}
      responses: {"200": {description: The node restarts as a cluster of one., json: {$ref: Rescued}}}
      x-errors: {"400": [not-confirmed], "409": [no-rescue]}
  /roo/v1/upgrade:
    post:
      operationId: upgrade
      summary: restart into the installed binary
      x-access: admin
      responses: {"200": {description: The new process has the listeners., json: {$ref: Upgraded}}}
      x-errors: {"409": [no-upgrade]}
  /roo/v1/backup:
    get:
      operationId: backUp
      summary: download a backup
      description: "`X-Roo-Revision` is its revision"
      x-access: admin
      responses: {"200": {description: The backup., headers: {X-Roo-Revision: {$ref: RevisionHeader}}, content: {application/octet-stream: {schema: {type: string, format: binary}}}}}
  /roo/v1/restore:
    post:
      operationId: restore
      summary: upload a backup
      x-access: admin
      parameters: [{name: without_sealed, in: query, description: Leave out values encrypted with another secret., schema: {type: boolean}}]
      requestBody: {required: true, content: {application/octet-stream: {schema: {type: string, format: binary}}}}
      responses: {"200": {description: The backup is restored., json: {$ref: Restored}}}
      x-errors: {"400": [bad-backup, bad-body, bad-query], "409": [feature-level, not-empty, other-secret, restore-superseded]}
components:
  parameters:
    NodeId: {name: id, in: path, required: true, schema: {$ref: Id}}
