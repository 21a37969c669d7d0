title: Traffic and problems
intro: These calls need no quorum. They ask all nodes, and `nodes.missing` names those that did not answer.
paths:
  /roo/v1/traffic:
    get:
      operationId: getTraffic
      summary: requests, errors and latency percentiles of the last hour, summed over all nodes
      x-access: key
      responses: {"200": {description: The traffic of the routes that the caller may read., json: {$ref: Traffic}}}
  /roo/v1/traffic/{rule}:
    parameters: [{$ref: Rule}]
    get:
      operationId: getRouteTraffic
      summary: the same for one route
      x-access: key
      responses: {"200": {description: The route's traffic., json: {$ref: Traffic}}}
      x-errors: {"400": [bad-origin], "404": [not-found]}
  /roo/v1/instances/{rule}:
    parameters: [{$ref: Rule}]
    get:
      operationId: getRouteHealth
      summary: the health of a route's instances, as all nodes see it
      x-access: key
      responses:
        "200":
          description: The instances.
          json:
            allOf: [{$ref: Health}]
            required: all
            properties:
              nodes: {$ref: AnsweringNodes}
              instances:
                type: array
                items:
                  type: object
                  required: all
                  properties:
                    upstream: {type: string}
                    address: {type: string}
                    state: {enum: [in, ejected, unhealthy, stopping], description: The worst over all nodes.}
                    active: {type: integer, description: Requests in flight.}
                    cause: {type: [string, "null"]}
                    down_on: {type: array, items: {$ref: Id}, description: The nodes that see it in that state.}
      x-errors: {"400": [bad-origin], "404": [not-found]}
  /roo/v1/attention:
    get:
      operationId: listProblems
      summary: current problems
      description: each with its `fix`
      x-access: key
      responses: {"200": {description: Errors first., json: {$ref: Findings}}}
  /roo/v1/doctor:
    get:
      operationId: diagnose
      summary: the checks of `roo doctor`
      x-access: admin
      parameters: [{name: skip, in: query, description: Comma-separated names of checks to skip., schema: {type: string}}]
      responses:
        "200":
          description: Every check, and what they found.
          json:
            allOf: [{$ref: Findings}]
            required: all
            properties:
              checks:
                type: array
                items:
                  type: object
                  required: all
                  properties: {check: {type: string}, status: {enum: [ok, warning, error, skipped]}, summary: {type: string}}
      x-errors: {"400": [bad-query]}
components:
  schemas:
    AnsweringNodes:
      type: object
      required: all
      properties:
        answered: {type: integer}
        missing: {type: array, items: {type: object, required: all, properties: {id: {$ref: Id}, address: {type: string}}}}
    Percentile: {type: [number, "null"], description: Null without requests.}
    Counts: {type: array, items: {type: integer}}
    Percentiles: {type: array, items: {$ref: Percentile}}
    Totals:
      type: object
      required: all
      properties:
        requests: {type: integer}
        client_errors: {type: integer, description: Status 4xx.}
        errors: {type: integer, description: Status 5xx.}
        p50_ms: {$ref: Percentile}
        p90_ms: {$ref: Percentile}
        p99_ms: {$ref: Percentile}
    Traffic:
      type: object
      required: all
      properties:
        start: {type: integer, description: Unix seconds.}
        step: {type: integer, description: Seconds per point.}
        now: {type: integer}
        series:
          type: object
          description: Columns of equal length, oldest first; the last point is still filling.
          required: all
          properties:
            requests: {$ref: Counts}
            client_errors: {$ref: Counts}
            errors: {$ref: Counts}
            p50_ms: {$ref: Percentiles}
            p90_ms: {$ref: Percentiles}
            p99_ms: {$ref: Percentiles}
        hour: {$ref: Totals}
        recent: {$ref: Totals, description: About the last five minutes.}
        recent_seconds: {type: integer}
        complete: {type: boolean, description: False if a node kept only its busiest routes.}
        nodes: {$ref: AnsweringNodes}
    RecentTraffic:
      allOf: [{$ref: Totals}]
      required: all
      properties: {seconds: {type: integer}, spark: {$ref: Counts, description: "Requests per minute, oldest first."}}
    Health:
      type: object
      required: all
      properties: {state: {enum: [up, degraded, down, sleeping, unknown, none]}, healthy: {type: integer}, total: {type: integer}}
    Findings:
      type: object
      required: all
      properties:
        omitted: {type: integer, description: Findings beyond 20 per check.}
        findings:
          type: array
          items:
            type: object
            required: all
            properties:
              check: {type: string}
              severity: {enum: [error, warning]}
              subject: {type: [string, "null"], description: "The node ID, rule, name or service."}
              message: {type: string}
              fix: {type: string}
