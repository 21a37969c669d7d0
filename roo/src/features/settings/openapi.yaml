title: Settings
paths:
  /roo/v1/settings:
    get:
      operationId: listSettings
      summary: all settings, with their stored values and each node's own
      x-links: {stored values: "configuration.md#stored-settings"}
      x-access: admin
      responses: {"200": {description: The settings., json: {$ref: Settings}}}
    post:
      operationId: changeSettings
      summary: begin a change of the stored settings
      x-access: admin
      requestBody: {required: true, json: {$ref: NewSettings, examples: [{set: {access-log: stdout}, unset: [notify]}]}}
      responses: {"200": {description: The nodes are applying the change., json: {$ref: SettingsChanged}}}
      x-errors: {"400": [bad-setting], "409": [settings-busy, feature-level]}
  /roo/v1/settings/changes:
    get:
      operationId: listSettingsChanges
      summary: the last 50 changes with their progress, newest first
      x-access: admin
      responses: {"200": {description: The changes., json: {type: array, items: {$ref: SettingsChange}}}}
