title: Bans
paths:
  /roo/v1/bans:
    get:
      operationId: listBans
      summary: the bans that hold now; needs no quorum
      x-links: {bans: "../how-to/bans.md"}
      x-access: admin
      parameters:
        - {name: network, in: query, description: Only bans that overlap this address or network., schema: {type: string}}
        - {name: cause, in: query, description: Only bans of this cause., schema: {enum: [manual, automatic, crowdsec]}}
        - {name: limit, in: query, description: The most bans to return., schema: {type: integer, minimum: 0, default: 1000}}
      responses: {"200": {description: The bans., json: {$ref: BanList}}}
      x-errors: {"400": [bad-query]}
    post:
      operationId: addBan
      summary: ban an address or a network, or replace its manual ban
      x-access: admin
      requestBody: {required: true, json: {$ref: NewBan, examples: [{network: 192.0.2.7, for: 4h, reason: scraping}]}}
      responses: {"201": {description: The ban., json: {$ref: BanAdded}}}
      x-errors: {"400": [bad-ban], "409": [feature-level]}
  /roo/v1/bans/{network}:
    parameters: [{name: network, in: path, required: true, description: An address or a network., schema: {type: string}}]
    delete:
      operationId: removeBan
      summary: remove the manual and the automatic ban of exactly this network
      x-access: admin
      responses: {"200": {description: The warnings name the bans that still overlap it., json: {$ref: Written}}}
      x-errors: {"400": [bad-ban], "404": [not-found]}
