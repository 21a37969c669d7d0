title: Access
intro: A session's writes, its login and its logout need the header `X-Roo-CSRF`. On the API port, every call of a session needs the value that the login has returned in that header.
paths:
  /roo/v1/api-lock:
    put:
      operationId: lockApi
      summary: lock the API
      description: always needs a token
      x-access: admin
      responses: {"200": {description: The API is locked., json: {$ref: LockChange}}}
      x-errors: {"409": [feature-level]}
    delete:
      operationId: unlockApi
      summary: unlock it
      x-links: {unlock: "../how-to/secure-the-api.md#unlock-the-api"}
      x-access: admin
      responses: {"200": {description: The API is unlocked., json: {$ref: LockChange}}}
  /roo/v1/tokens:
    get:
      operationId: listTokens
      summary: list
      x-access: admin
      responses: {"200": {description: "The tokens, without their secrets.", json: {type: array, items: {$ref: Token}}}}
    post:
      operationId: addToken
      summary: create
      x-access: admin
      requestBody: {required: true, json: {$ref: NewToken, examples: [{name: shop, hosts: [shop.example], sites: [shop], read: [shop/], write: [shop/], admin: false, export: false, ttl: 90d}]}}
      responses: {"201": {description: The only response that has the token., json: {$ref: TokenCreated}}}
      x-errors: {"400": [bad-token], "403": [export-not-allowed], "409": [token-exists, feature-level]}
  /roo/v1/tokens/{name}:
    parameters: [{name: name, in: path, required: true, schema: {type: string}}]
    delete:
      operationId: removeToken
      summary: revoke
      x-access: admin
      responses: {"200": {$ref: Done}}
      x-errors: {"404": [not-found]}
  /roo/v1/session:
    get:
      operationId: getSession
      summary: the caller's name and scope
      x-access: read
      responses: {"200": {description: The caller., json: {$ref: Caller}}}
    post:
      operationId: logIn
      summary: log in to the dashboard
      x-links: {log in: "api-access.md#dashboard-sessions"}
      x-access: open
      parameters: [{$ref: Csrf}]
      requestBody: {required: true, json: {$ref: Login, examples: [{token: …}]}}
      responses: {"200": {description: The new session., headers: {Set-Cookie: {schema: {type: string}}, X-Roo-CSRF: {description: "The session's secret, on the API port.", schema: {type: string}}}, json: {$ref: Caller}}}
      x-errors: {"400": [bad-body], "403": [csrf, wrong-token], "429": [too-many-logins]}
    delete:
      operationId: logOut
      summary: log out
      x-access: open
      parameters: [{$ref: Csrf}]
      responses: {"200": {$ref: Done}}
      x-errors: {"403": [csrf]}
  /roo/v1/revocations/{user}:
    parameters: [{name: user, in: path, required: true, description: An e-mail address or a subject., schema: {type: string}}]
    put:
      operationId: revokeSessions
      summary: end a user's single sign-on sessions
      x-links: {single sign-on: "../how-to/single-sign-on.md#end-sessions"}
      x-access: admin
      responses: {"200": {description: The sessions have ended., json: {$ref: SessionsRevoked}}}
      x-errors: {"409": [feature-level]}
  /roo/ui/{path}:
    parameters: [{name: path, in: path, required: true, schema: {type: string}}]
    get:
      operationId: getDashboardFile
      summary: a file of the dashboard
      x-access: open
      parameters: [{$ref: IfNoneMatch}]
      responses:
        "200": {description: The file., content: {text/html: {}, text/css: {}, text/javascript: {}, image/svg+xml: {}}}
        "304": {description: It has not changed.}
      x-errors: {"404": [not-found]}
  /roo/v1/secret:
    get:
      operationId: getRotation
      summary: rotation status
      x-access: admin
      responses: {"200": {description: The rotation., json: {$ref: RotationStatus}}}
    post:
      operationId: startRotation
      summary: start a rotation
      description: use `roo secret rotate`, which encrypts the new secret
      x-access: admin
      requestBody: {required: true, json: {$ref: NewSecret}}
      responses: {"202": {$ref: Done}}
      x-errors: {"400": [bad-secret], "409": [member-unreachable, rotation-under-way]}
  /roo/v1/secret/finish:
    post:
      operationId: finishRotation
      summary: retire the old secret
      x-access: admin
      responses: {"202": {$ref: Done}}
      x-errors: {"409": [no-rotation, rotation-under-way]}
  /roo/v1/perm:
    put:
      operationId: putPermissions
      summary: set or delete an application's permissions
      x-links: {permissions: "legacy-roo.md#permissions"}
      x-access: key
      requestBody: {required: true, json: {type: array, items: {$ref: Permission}}}
      responses: {"200": {$ref: Done}}
      x-errors: {"400": [bad-body, bad-key]}
    post:
      operationId: checkPermission
      summary: check a permission
      description: 200 or 403
      x-access: key
      requestBody: {required: true, json: {$ref: PermissionCheck}}
      responses: {"200": {$ref: Done, description: It is granted.}}
      x-errors: {"400": [bad-body, bad-key], "403": [permission-denied]}
  /roo/v1/perm/{user}:
    parameters: [{name: user, in: path, required: true, schema: {type: string}}]
    delete:
      operationId: revokePermissions
      summary: delete all grants of a user or group
      x-access: key
      responses: {"200": {$ref: Done}}
      x-errors: {"400": [bad-key]}
components:
  parameters:
    Csrf: {name: X-Roo-CSRF, in: header, required: true, description: "The session's secret if it has one, and otherwise any value.", schema: {type: string}}
