title: Certificates
paths:
  /roo/v1/certs:
    get:
      operationId: listCertificates
      summary: list
      x-access: read
      parameters:
        - {name: search, in: query, description: Part of the name., schema: {type: string}}
        - {name: state, in: query, schema: {enum: [ready, waiting, failed, expired, revoked, unused]}}
        - {$ref: Limit}
        - {$ref: Cursor}
      responses:
        "200":
          description: The certificates, and the names that wait for one.
          headers: {X-Roo-Total: {$ref: TotalHeader}, X-Roo-Cursor: {$ref: CursorHeader}}
          json: {type: array, items: {$ref: Certificate}}
      x-errors: {"400": [bad-query]}
    put:
      operationId: importCertificate
      summary: import
      x-access: admin
      requestBody: {required: true, json: {$ref: Import, examples: [{certificate: PEM, key: PEM, force: false}]}}
      responses: {"200": {description: It is stored under each of its names., json: {$ref: Imported}}}
      x-errors: {"400": [bad-certificate]}
  /roo/v1/certs/{name}:
    parameters: [{$ref: CertificateName}]
    get:
      operationId: getCertificate
      summary: details
      x-access: read
      responses: {"200": {description: The certificate., json: {$ref: CertificateDetails}}}
      x-errors: {"404": [not-found]}
    delete:
      operationId: deleteCertificate
      summary: delete without revoking
      x-access: admin
      responses: {"200": {description: Done., json: {$ref: CertificateDeleted}}}
      x-errors: {"404": [not-found]}
  /roo/v1/certs/{name}/renew:
    parameters: [{$ref: CertificateName}]
    post:
      operationId: renewCertificate
      summary: renew
      description: returns 202
      x-access: admin
      responses: {"202": {description: The issuing node will act on it., json: {$ref: Requested}}}
      x-errors: {"404": [not-found], "409": [not-provable, not-routed]}
  /roo/v1/certs/{name}/revoke:
    parameters: [{$ref: CertificateName}]
    post:
      operationId: revokeCertificate
      summary: revoke
      description: returns 202
      x-access: admin
      requestBody: {json: {$ref: Revoke, examples: [{reason: keyCompromise, renew: true}]}}
      responses: {"202": {description: The issuing node will act on it., json: {$ref: Requested}}}
      x-errors: {"400": [bad-body], "404": [not-found], "409": [not-revocable]}
  /roo/v1/certs/{name}/export:
    parameters: [{$ref: CertificateName}]
    get:
      operationId: exportCertificate
      summary: chain and private key
      x-access: export
      responses: {"200": {description: The chain and its key., json: {$ref: Exported}}}
      x-errors: {"403": [export-in-clear, export-not-allowed], "404": [not-found]}
  /roo/v1/accounts/rollover:
    post:
      operationId: rollOverAccounts
      summary: rotate ACME account keys
      description: "`wait` is in seconds"
      x-access: admin
      parameters: [{name: wait, in: query, description: How long to wait for orders in flight., schema: {type: integer, maximum: 600, default: 20}}]
      responses: {"200": {description: Done., json: {$ref: RolledOver}}}
      x-errors: {"400": [bad-query], "404": [not-found], "502": [ca-failed]}
  /roo/v1/ca:
    get:
      operationId: getCaRoot
      summary: the internal CA's root, as PEM
      x-access: read
      responses: {"200": {description: The root certificate., content: {application/x-pem-file: {schema: {type: string}}}}}
      x-errors: {"404": [not-found]}
  /roo/v1/ca/facts:
    get:
      operationId: getCa
      summary: its root and intermediate details
      x-access: read
      responses: {"200": {description: The internal CA., json: {$ref: Ca}}}
      x-errors: {"404": [not-found]}
  /roo/v1/client-certificates:
    get:
      operationId: listClientCertificates
      summary: list upstream mTLS certificates
      x-access: admin
      responses: {"200": {description: "The certificates, without their keys.", json: {type: array, items: {$ref: ClientCertificate}}}}
  /roo/v1/client-certificates/{name}:
    parameters: [{name: name, in: path, required: true, schema: {type: string}}]
    put:
      operationId: putClientCertificate
      summary: store
      x-access: admin
      requestBody: {required: true, json: {$ref: KeyPair, examples: [{certificate: PEM, key: PEM}]}}
      responses: {"200": {$ref: Done}}
      x-errors: {"400": [bad-client-certificate]}
    delete:
      operationId: deleteClientCertificate
      summary: delete
      x-access: admin
      responses: {"200": {$ref: Done}}
      x-errors: {"400": [bad-client-certificate], "404": [not-found]}
components:
  parameters:
    CertificateName: {name: name, in: path, required: true, description: A host name or a wildcard., schema: {type: string}}
  schemas:
    Managed: {enum: [automatic, import], description: Whether Roo renews it.}
    RevocationReason: {enum: [unspecified, keyCompromise, affiliationChanged, superseded, cessationOfOperation]}
    CertificateRequest:
      type: object
      description: A pending renewal or revocation.
      properties:
        at: {$ref: Time}
        revoke: {type: object, properties: {reason: {$ref: RevocationReason}, renew: {type: boolean}, serial: {type: string}}}
    Revoked: {type: object, required: all, properties: {at: {$ref: Time}, reason: {$ref: RevocationReason}, renew: {type: boolean}}}
    Probe:
      type: object
      description: What the check before an order found wrong with the name.
      required: all
      properties: {at: {$ref: Time}, findings: {$ref: Strings}}
