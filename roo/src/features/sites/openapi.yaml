title: Sites
intro: |
  To publish a [site](../how-to/static-sites.md), send its manifest. While the response is 202, upload the `missing` chunks and send it again.
  A token needs the site in its `sites`.
paths:
  /roo/v1/sites:
    get:
      operationId: listSites
      summary: list sites
      description: each has its `current` and `previous` version
      x-access: key
      responses: {"200": {description: The sites., json: {$ref: SiteList}}}
  /roo/v1/sites/{name}:
    parameters: [{$ref: SiteName}]
    put:
      operationId: publishSite
      summary: publish a version
      x-access: key
      parameters:
        - {name: discard_previous, in: query, description: Keep no version to roll back to., schema: {type: boolean}}
      requestBody: {required: true, json: {$ref: SiteManifest}}
      responses:
        "200": {description: It is the current version., json: {$ref: SitePublished}}
        "202": {description: "Chunks are missing, and nothing was changed.", json: {$ref: SitePublished}}
      x-errors: {"400": [bad-query, bad-site], "409": [feature-level], "507": [sites-full, store-full]}
    delete:
      operationId: deleteSite
      summary: delete
      description: needs `force` if routes serve it
      x-access: key
      parameters:
        - {name: force, in: query, description: "Delete it although routes serve it.", schema: {type: boolean}}
      responses: {"200": {$ref: Done}}
      x-errors: {"400": [bad-query, bad-site], "404": [not-found], "409": [feature-level, site-in-use]}
  /roo/v1/sites/{name}/chunks/{hash}:
    parameters:
      - {$ref: SiteName}
      - {name: hash, in: path, required: true, description: The SHA-256 of the body., schema: {type: string}}
    put:
      operationId: uploadSiteChunk
      summary: upload up to 256 KiB of a file
      x-access: key
      requestBody: {required: true, content: {application/octet-stream: {schema: {type: string, format: binary}}}}
      responses: {"200": {$ref: Done}}
      x-errors: {"400": [bad-site], "409": [feature-level], "507": [sites-full, store-full]}
  /roo/v1/sites/{name}/rollback:
    parameters: [{$ref: SiteName}]
    post:
      operationId: rollBackSite
      summary: swap the current and the previous version
      x-access: key
      responses: {"200": {description: The version that is current now., json: {$ref: SiteVersion}}}
      x-errors: {"400": [bad-site], "404": [not-found], "409": [feature-level, no-previous-version]}
components:
  parameters:
    SiteName: {name: name, in: path, required: true, schema: {type: string, examples: [docs]}}
