title: Certificates
paths:
  /roo/v1/certs:
    get:
      operationId: listCertificates
      summary: list
      x-access: read
      parameters:
        - {name: search, in: query, description: Part of the name., schema: {type: string}}
        - {name: state, in: query, schema: {$ref: CertificateState}}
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
      requestBody:
        required: true
        json:
          allOf: [{$ref: KeyPair}]
          properties:
            force: {type: boolean, description: Import it even if it has expired.}
            managed: {$ref: Managed, default: import}
            source: {type: [string, "null"], description: The directory URL of the CA that issued it.}
          examples: [{certificate: PEM, key: PEM, force: false}]
      responses:
        "200":
          description: It is stored under each of its names.
          json:
            type: object
            required: all
            properties: {names: {$ref: Strings}, issuer: {type: string}, serial: {type: string}, not_after: {$ref: Time}, managed: {$ref: Managed}}
      x-errors: {"400": [bad-certificate]}
  /roo/v1/certs/{name}:
    parameters: [{$ref: CertificateName}]
    get:
      operationId: getCertificate
      summary: details
      x-access: read
      responses:
        "200":
          description: The certificate.
          json:
            allOf: [{$ref: Certificate}]
            required: [routes, waits]
            properties:
              routes: {$ref: Strings}
              key: {type: string, description: The key type.}
              fingerprint_sha256: {type: string}
              chain_length: {type: integer}
              second:
                type: object
                description: The certificate with the second key type.
                properties: {key: {type: string}, serial: {type: string}, not_after: {$ref: Time}, fingerprint_sha256: {type: string}}
              probe:
                type: [object, "null"]
                description: What the check before an order found wrong with the name.
                properties: {at: {$ref: Time}, findings: {$ref: Strings}}
              waits: {type: [object, "null"], description: Why it is not ordered now., properties: {until: {$ref: Time}, why: {type: string}}}
      x-errors: {"404": [not-found]}
    delete:
      operationId: deleteCertificate
      summary: delete without revoking
      x-access: admin
      responses: {"200": {description: Done., json: {allOf: [{$ref: Ok}], required: all, properties: {name: {type: string}}}}}
      x-errors: {"404": [not-found]}
  /roo/v1/certs/{name}/renew:
    parameters: [{$ref: CertificateName}]
    post:
      operationId: renewCertificate
      summary: renew
      description: returns 202
      x-access: admin
      responses: {"202": {$ref: Requested}}
      x-errors: {"404": [not-found], "409": [not-provable, not-routed]}
  /roo/v1/certs/{name}/revoke:
    parameters: [{$ref: CertificateName}]
    post:
      operationId: revokeCertificate
      summary: revoke
      description: returns 202
      x-access: admin
      requestBody:
        json:
          type: object
          additionalProperties: false
          properties: {reason: {$ref: RevocationReason}, renew: {type: boolean, default: true}}
          examples: [{reason: keyCompromise, renew: true}]
      responses: {"202": {$ref: Requested}}
      x-errors: {"400": [bad-body], "404": [not-found], "409": [not-revocable]}
  /roo/v1/certs/{name}/export:
    parameters: [{$ref: CertificateName}]
    get:
      operationId: exportCertificate
      summary: chain and private key
      x-access: export
      responses:
        "200":
          description: The pair, and that of a second key type.
          json: {allOf: [{$ref: KeyPair}], required: all, properties: {second: {oneOf: [{$ref: KeyPair}, {type: "null"}]}}}
      x-errors: {"403": [export-in-clear, export-not-allowed], "404": [not-found]}
  /roo/v1/accounts/rollover:
    post:
      operationId: rollOverAccounts
      summary: rotate ACME account keys
      description: "`wait` is in seconds"
      x-access: admin
      parameters: [{name: wait, in: query, description: How long to wait for orders in flight., schema: {type: integer, maximum: 600, default: 20}}]
      responses: {"200": {description: Done., json: {allOf: [{$ref: Ok}], required: all, properties: {accounts: {$ref: Strings}}}}}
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
      responses:
        "200":
          description: The internal CA.
          json: {type: object, required: all, properties: {root: {$ref: CaCertificate}, intermediate: {oneOf: [{$ref: CaCertificate}, {type: "null"}]}}}
      x-errors: {"404": [not-found]}
  /roo/v1/client-certificates:
    get:
      operationId: listClientCertificates
      summary: list upstream mTLS certificates
      x-access: admin
      responses:
        "200":
          description: The certificates, without their keys.
          json:
            type: array
            items:
              type: object
              required: all
              properties:
                name: {type: string}
                names: {$ref: Strings}
                issuer: {type: string}
                not_before: {$ref: Time}
                not_after: {$ref: Time}
                serial: {type: string}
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
  responses:
    Requested:
      description: The issuing node will act on it.
      json: {type: object, required: all, properties: {name: {type: string}, asked: {$ref: CertificateRequest}}}
  schemas:
    KeyPair:
      type: object
      required: all
      properties: {certificate: {type: string, description: The chain as PEM.}, key: {type: string, description: The private key as PEM.}}
    Managed: {enum: [automatic, import], description: Whether Roo renews it.}
    CertificateState: {enum: [ready, waiting, failed, expired, revoked, unused]}
    RevocationReason: {enum: [unspecified, keyCompromise, affiliationChanged, superseded, cessationOfOperation]}
    CertificateRequest:
      type: [object, "null"]
      description: A pending renewal or revocation.
      properties:
        at: {$ref: Time}
        revoke: {type: object, properties: {reason: {$ref: RevocationReason}, renew: {type: boolean}, serial: {type: string}}}
    Certificate:
      type: object
      required: [name, state, note, failures, next_try, last_error, last_error_at, asked, served_by]
      properties:
        name: {type: string}
        state: {$ref: CertificateState}
        note: {type: string}
        names: {$ref: Strings}
        issuer: {type: string}
        source: {type: string, description: "The CA's directory URL, `internal`, or where it was imported from."}
        managed: {$ref: Managed}
        not_before: {$ref: Time}
        not_after: {$ref: Time}
        serial: {type: string}
        renew_at: {$ref: OptionalTime}
        revoked: {type: [object, "null"], properties: {at: {$ref: Time}, reason: {$ref: RevocationReason}, renew: {type: boolean}}}
        failures: {type: integer, description: Failed orders since the last success.}
        next_try: {$ref: OptionalTime}
        last_error: {type: [string, "null"]}
        last_error_at: {$ref: OptionalTime}
        asked: {$ref: CertificateRequest}
        served_by: {type: [string, "null"], description: The wildcard whose certificate is served instead.}
    CaCertificate:
      type: object
      required: all
      properties: {subject: {type: string}, not_before: {$ref: Time}, not_after: {$ref: Time}, serial: {type: string}}
