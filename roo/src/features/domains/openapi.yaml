title: Customer domains
intro: |
  A token has the same rights on a [domain](../how-to/customer-domains.md) as on the HTTPS route of its host.
paths:
  /roo/v1/domains:
    get:
      operationId: listDomains
      summary: list domains with their status; needs no quorum
      x-access: key
      parameters:
        - {name: route, in: query, description: Only the domains of this host., schema: {type: string}}
        - {name: status, in: query, description: Only domains with this status., schema: {enum: [waiting_for_dns, ordering, ready, failed]}}
        - {name: after, in: query, description: The `next` of the previous page., schema: {type: string}}
        - {name: limit, in: query, description: The most domains to return., schema: {type: integer, minimum: 0, default: 1000}}
      responses: {"200": {description: The domains., json: {$ref: DomainList}}}
      x-errors: {"400": [bad-domain, bad-query]}
  /roo/v1/domains/{name}:
    parameters: [{name: name, in: path, required: true, schema: {type: string, examples: [shop.example]}}]
    get:
      operationId: getDomain
      summary: one domain
      x-access: key
      responses: {"200": {description: The domain., json: {$ref: Domain}}}
      x-errors: {"400": [bad-domain], "404": [not-found]}
    put:
      operationId: putDomain
      summary: add a domain, or check its DNS again
      x-access: key
      requestBody: {required: true, json: {$ref: NewDomain, examples: [{route: app.example}]}}
      responses: {"200": {description: The domain., json: {$ref: Domain}}}
      x-errors: {"400": [bad-domain], "404": [not-found], "409": [domain-routed, domains-full, feature-level], "412": [conflict], "507": [store-full]}
    delete:
      operationId: deleteDomain
      summary: delete
      x-access: key
      responses: {"200": {description: It is no longer served., json: {$ref: Written}}}
      x-errors: {"400": [bad-domain], "404": [not-found], "412": [conflict]}
