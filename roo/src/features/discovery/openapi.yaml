title: Services
intro: The same port serves the [APIs of Lobby, Hound Dog and the gossip registry](../how-to/service-discovery.md#one-registry-several-apis).
paths:
  /roo/v1/swarm:
    get:
      operationId: getSwarm
      summary: Docker services
      description: with label `problems`, `conflicts`, `outages`, `failed_updates` and the `writer` node
      x-access: admin
      responses: {"200": {description: What this node sees of Docker., json: {$ref: Swarm}}}
    post:
      operationId: rescanSwarm
      summary: reread services now
      description: managers only
      x-access: admin
      responses: {"200": {description: Done.}}
      x-errors: {"400": [no-swarm, no-swarm-manager]}
  /roo/v1/services:
    get:
      operationId: listServices
      summary: service summaries, or the instances on a node
      description: with `scale` for a scaled service
      x-links: {scaled service: "../how-to/scale-to-zero.md#see-what-roo-does"}
      x-access: read
      parameters: [{name: node, in: query, description: List this node's instances instead., schema: {type: string}}]
      responses: {"200": {description: Services or instances., json: {$ref: ServiceList}}}
      x-errors: {"400": [bad-query]}
  /roo/v1/services/{service}:
    parameters: [{$ref: ServiceName}]
    get:
      operationId: listInstances
      summary: instances, or the one that a key hashes to
      description: with latency limits also `latency`, `latency_soft`, `latency_hard` and `latency_over`
      x-links: {latency limits: "../how-to/dispatch.md#latency-limits"}
      x-access: read
      parameters: [{name: key, in: query, description: Return only the instance that this key hashes to., schema: {type: string}}]
      responses: {"200": {description: The instances., json: {type: array, items: {$ref: Instance}}}}
      x-errors: {"400": [bad-instance, bad-query]}
  /roo/v1/services/{service}/{instance}:
    parameters: [{$ref: ServiceName}, {name: instance, in: path, required: true, description: The instance's ID., schema: {type: string}}]
    get:
      operationId: getInstance
      summary: one instance
      x-access: read
      responses: {"200": {description: The instance., json: {$ref: Instance}}}
      x-errors: {"400": [bad-instance], "404": [not-found]}
    put:
      operationId: registerInstance
      summary: register or heartbeat
      x-links: {register: "../how-to/service-discovery.md#register-an-instance"}
      x-access: key
      requestBody: {required: true, json: {$ref: Registration}}
      responses: {"200": {description: Done., json: {$ref: Registered}}}
      x-errors: {"400": [bad-instance, bad-ttl]}
    patch:
      operationId: markInstance
      summary: drain with `stopping`, or resume with `up`
      x-access: key
      requestBody: {required: true, json: {$ref: StateChange, examples: [{state: stopping}]}}
      responses: {"200": {description: Done., json: {$ref: Registered}}}
      x-errors: {"400": [bad-instance], "404": [not-found]}
    delete:
      operationId: deregisterInstance
      summary: deregister
      x-access: key
      responses: {"200": {description: Done., json: {$ref: Written}}}
      x-errors: {"400": [bad-instance], "404": [not-found]}
  /roo/v1/agent:
    get:
      operationId: connectAgent
      summary: the WebSocket of a `roo agent`
      x-links: {"`roo agent`": "../how-to/service-discovery.md#run-an-agent"}
      x-access: key
      responses: {"101": {$ref: WebSocket}}
      x-errors: {"400": [websocket-needed]}
  /roo/v1/sd/prometheus:
    get:
      operationId: listPrometheusTargets
      summary: Prometheus HTTP SD
      x-links: {Prometheus HTTP SD: "../how-to/dns-and-prometheus.md#prometheus"}
      x-access: key
      parameters:
        - {name: service, in: query, description: Only this service's instances., schema: {type: string}}
        - {name: group, in: query, description: Only the hosts of this group., schema: {type: string}}
      responses:
        "200":
          description: Target groups.
          json: {type: array, items: {$ref: TargetGroup}}
      x-errors: {"400": [bad-query]}
components:
  parameters:
    ServiceName: {name: service, in: path, required: true, schema: {type: string}}
  schemas:
    InstanceState: {enum: [up, stopping]}
    DockerService:
      type: object
      required: [id, name, routes, tasks]
      properties:
        id: {type: string}
        name: {type: string}
        routes: {type: array, items: {type: object}, description: The routes that its labels ask for.}
        faulty: {type: array, items: {type: object}, description: Those with an invalid label.}
        metadata: {$ref: StringMap}
        network: {type: [string, "null"]}
        port: {type: [integer, "null"]}
        tasks:
          type: array
          items: {type: object, properties: {id: {type: string}, address: {type: string}, state: {type: string}, bridge: {type: string}}}
        awaited: {type: boolean}
        outage: {$ref: Outage}
