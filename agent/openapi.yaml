openapi: 3.1.0
info:
  title: weir agent
  version: v1
  license: { name: Apache-2.0, identifier: Apache-2.0 }
  description: |
    HTTP and JSON on the unix socket /run/weir/weir.sock. Every response that is not 2xx contains an Error.
    scripts/generate writes the types, the paths and the checks of requests from this file. `x-checks` has further
    keywords for these checks, or ones that replace those beside it.
servers:
  - url: http://localhost

paths:
  /v1/status:
    get:
      operationId: getStatus
      summary: Health of the agent and of everything it depends on
      responses:
        '200': { $ref: '#/components/responses/Status' }
        default: { $ref: '#/components/responses/Error' }
  /v1/version:
    get:
      operationId: getVersion
      summary: Versions of agent, API and kernel
      responses:
        '200': { $ref: '#/components/responses/Version' }
        default: { $ref: '#/components/responses/Error' }
  /v1/config:
    get:
      operationId: getConfig
      summary: Every setting with its value and where the value comes from
      responses:
        '200': { $ref: '#/components/responses/Settings' }
        default: { $ref: '#/components/responses/Error' }
    patch:
      operationId: setConfig
      summary: Change settings of the running agent until it restarts
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/Options' } } }
      responses:
        '200': { $ref: '#/components/responses/Settings' }
        default: { $ref: '#/components/responses/Error' }
  /v1/endpoints:
    get:
      operationId: listEndpoints
      summary: List endpoints of this host, or of all hosts
      parameters:
        - { $ref: '#/components/parameters/Labels' }
        - name: id
          in: query
          description: One endpoint, or all endpoints of one container, in the format of /v1/endpoints/{id}.
          schema: { type: string, minLength: 1, maxLength: 256 }
        - name: scope
          in: query
          description: With cluster, all hosts are asked, and the response is a ClusterEndpoints. Not together with id.
          schema: { type: string, enum: [host, cluster], default: host }
      responses:
        '200': { $ref: '#/components/responses/Endpoints' }
        default: { $ref: '#/components/responses/Error' }
  /v1/endpoints/{id}:
    get:
      operationId: getEndpoint
      summary: Get an endpoint
      parameters:
        - name: id
          in: path
          required: true
          description: |
            The endpoint's number, or container-name:NAME, container-id:PREFIX, docker-endpoint:PREFIX, ipv4:ADDRESS,
            ipv6:ADDRESS; anything else is a container's name or the start of its id. A container on several networks is
            refused here: /v1/endpoints?id=NAME lists its endpoints.
          schema: { type: string, maxLength: 256 }
      responses:
        '200': { $ref: '#/components/responses/Endpoint' }
        default: { $ref: '#/components/responses/Error' }
  /v1/endpoints/{id}/config:
    get:
      operationId: getEndpointConfig
      summary: Get the options of an endpoint, or of all endpoints of a container
      parameters:
        - { name: id, in: path, required: true, schema: { type: string, maxLength: 256 } }
      responses:
        '200': { $ref: '#/components/responses/Options' }
        default: { $ref: '#/components/responses/Error' }
    patch:
      operationId: setEndpointConfig
      summary: Change options of an endpoint, or of all endpoints of a container, until it is deleted
      parameters:
        - { name: id, in: path, required: true, schema: { type: string, maxLength: 256 } }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/Options' } } }
      responses:
        '200': { $ref: '#/components/responses/Options' }
        default: { $ref: '#/components/responses/Error' }
  /v1/containers:
    get:
      operationId: listContainers
      summary: List the running containers of all hosts, and how each is protected
      responses:
        '200':
          description: The containers of this host by name, then those of the others
          content: { application/json: { schema: { $ref: '#/components/schemas/ContainerList' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/bridges:
    get:
      operationId: getBridges
      summary: Get whether rules hold on Docker's own bridges of this host
      responses:
        '200':
          description: The state
          content: { application/json: { schema: { $ref: '#/components/schemas/Bridges' } } }
        default: { $ref: '#/components/responses/Error' }
    put:
      operationId: setBridges
      summary: Turn the rules on Docker's own bridges of a host on or off
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/BridgesChoice' } } }
      responses:
        '200':
          description: The new state, which is stored and in force
          content: { application/json: { schema: { $ref: '#/components/schemas/Bridges' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/bridges/preview:
    get:
      operationId: previewBridges
      summary: List what applies to the running containers on Docker's bridges while the rules are on
      parameters:
        - { name: allHosts, in: query, description: 'Default: only this host', schema: { type: boolean } }
      responses:
        '200':
          description: This host, and then the others
          content:
            application/json:
              schema: { type: array, items: { $ref: '#/components/schemas/BridgesPreview' } }
        default: { $ref: '#/components/responses/Error' }
  /v1/cuts:
    post:
      operationId: changeCuts
      summary: Deny all traffic of containers and end their connections, or undo that
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/CutRequest' } } }
      responses:
        '200':
          description: The rules are stored. They have their full effect only if `problems` is empty.
          content: { application/json: { schema: { $ref: '#/components/schemas/CutResult' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/identities:
    get:
      operationId: listIdentities
      summary: List identities in use, including reserved ones
      parameters:
        - { $ref: '#/components/parameters/Labels' }
      responses:
        '200': { $ref: '#/components/responses/Identities' }
        default: { $ref: '#/components/responses/Error' }
  /v1/identities/{id}:
    get:
      operationId: getIdentity
      summary: Get an identity by its number
      parameters:
        - { name: id, in: path, required: true, schema: { type: integer, minimum: 0, maximum: 4294967295 } }
      responses:
        '200': { $ref: '#/components/responses/Identity' }
        default: { $ref: '#/components/responses/Error' }
  /v1/policy:
    get:
      operationId: getPolicy
      summary: Get the imported rules
      parameters:
        - { $ref: '#/components/parameters/Labels' }
      responses:
        '200': { $ref: '#/components/responses/Policy' }
        default: { $ref: '#/components/responses/Error' }
    put:
      operationId: importPolicy
      summary: Import rules from one or more files as one new policy revision
      description: The body is an ImportRequest, or an array of rules as in a policy file. If one file is invalid, nothing is imported.
      parameters:
        - { $ref: '#/components/parameters/Force' }
        - { $ref: '#/components/parameters/RollbackSeconds' }
      requestBody:
        required: true
        content:
          application/json:
            schema:
              oneOf:
                - { $ref: '#/components/schemas/ImportRequest' }
                - { type: array, items: { $ref: '#/components/schemas/Rule' } }
      responses:
        '200': { $ref: '#/components/responses/Import' }
        default: { $ref: '#/components/responses/Error' }
      x-checks: { bodyBytes: 16777216 }
    delete:
      operationId: deletePolicy
      summary: Delete the rules that have all given labels, or all rules
      parameters:
        - { $ref: '#/components/parameters/Labels' }
        - { name: all, in: query, schema: { type: boolean } }
        - { $ref: '#/components/parameters/Force' }
        - { $ref: '#/components/parameters/RollbackSeconds' }
      responses:
        '200': { $ref: '#/components/responses/Revision' }
        default: { $ref: '#/components/responses/Error' }
  /v1/policy/history:
    get:
      operationId: getPolicyHistory
      summary: List the last 100 policy revisions, oldest first
      responses:
        '200':
          description: The revisions
          content: { application/json: { schema: { $ref: '#/components/schemas/PolicyHistory' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/policy/history/{id}:
    get:
      operationId: getPolicyRevision
      summary: Get the rules of a revision, and their difference from the one before
      parameters:
        - { name: id, in: path, required: true, schema: { type: integer, minimum: 0, maximum: 4294967295 } }
      responses:
        '200':
          description: The revision
          content: { application/json: { schema: { $ref: '#/components/schemas/PolicyRevision' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/policy/revert:
    post:
      operationId: revertPolicy
      summary: Restore the rules of an earlier revision, as a new revision
      parameters:
        - {
            name: revision,
            in: query,
            required: true,
            schema: { type: integer, minimum: 0, maximum: 4294967295 },
          }
        - { name: dryRun, in: query, description: Only return the difference, schema: { type: boolean } }
        - {
            name: undo,
            in: query,
            description: Refuse unless the revision is directly before the one in force,
            schema: { type: boolean },
          }
        - { $ref: '#/components/parameters/Force' }
        - { $ref: '#/components/parameters/RollbackSeconds' }
      responses:
        '200':
          description: The revision in force and the difference
          content: { application/json: { schema: { $ref: '#/components/schemas/PolicyRevert' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/policy/confirm:
    post:
      operationId: confirmPolicy
      summary: Keep the change that was made with rollbackSeconds
      responses:
        '200': { $ref: '#/components/responses/Revision' }
        default: { $ref: '#/components/responses/Error' }
  /v1/policy/rollback:
    post:
      operationId: rollBackPolicy
      summary: Undo the change that waits for a confirmation, as a new revision
      responses:
        '200': { $ref: '#/components/responses/Revision' }
        default: { $ref: '#/components/responses/Error' }
  /v1/firewall:
    get:
      operationId: getFirewall
      summary: List the listening and published ports of this host, and to whom they are open
      responses:
        '200':
          description: The host firewall
          content: { application/json: { schema: { $ref: '#/components/schemas/FirewallStatus' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/firewall/mode:
    get:
      operationId: getFirewallMode
      summary: Get the mode of this host's firewall
      responses:
        '200':
          description: The mode
          content: { application/json: { schema: { $ref: '#/components/schemas/FirewallModeSetting' } } }
        default: { $ref: '#/components/responses/Error' }
    put:
      operationId: setFirewallMode
      summary: Set the mode of this host's firewall
      parameters:
        - { $ref: '#/components/parameters/Force' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/FirewallModeSetting' } } }
      responses:
        '200':
          description: The mode
          content: { application/json: { schema: { $ref: '#/components/schemas/FirewallModeSetting' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/firewall/rule:
    put:
      operationId: setFirewallRule
      summary: Replace the rule with the label weir:firewall of this host, or of all hosts
      parameters:
        - { name: allHosts, in: query, description: The rule for all hosts, schema: { type: boolean } }
        - { $ref: '#/components/parameters/Force' }
        - { $ref: '#/components/parameters/RollbackSeconds' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/FirewallEntries' } } }
      responses:
        '200':
          description: The new revision, and its effect on this host
          content: { application/json: { schema: { $ref: '#/components/schemas/FirewallChange' } } }
        default: { $ref: '#/components/responses/Error' }
    delete:
      operationId: deleteFirewallRule
      summary: Delete that rule
      parameters:
        - { name: allHosts, in: query, description: The rule for all hosts, schema: { type: boolean } }
        - { $ref: '#/components/parameters/Force' }
        - { $ref: '#/components/parameters/RollbackSeconds' }
      responses:
        '200':
          description: The new revision, and its effect on this host
          content: { application/json: { schema: { $ref: '#/components/schemas/FirewallChange' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/policy/validate:
    post:
      operationId: validatePolicy
      summary: Validate policy files without importing them
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: '#/components/schemas/ImportRequest' }
      responses:
        '200': { $ref: '#/components/responses/Validation' }
        default: { $ref: '#/components/responses/Error' }
      x-checks: { bodyBytes: 16777216 }
  /v1/policy/preview:
    post:
      operationId: previewPolicy
      summary: Preview which containers and live connections an import would affect, without importing
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: '#/components/schemas/ImportRequest' }
      responses:
        '200': { $ref: '#/components/responses/Preview' }
        default: { $ref: '#/components/responses/Error' }
      x-checks: { bodyBytes: 16777216 }
  /v1/policy/trace:
    post:
      operationId: tracePolicy
      summary: Trace the verdict for a source and a destination, with the rules that decide it
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: '#/components/schemas/TraceRequest' }
      responses:
        '200': { $ref: '#/components/responses/Trace' }
        default: { $ref: '#/components/responses/Error' }
  /v1/policy/suggestions:
    get:
      operationId: suggestPolicy
      summary: Suggest rules that allow the observed connections and requests
      parameters:
        - { name: network, in: query, schema: { type: string }, description: Only containers on this network }
        - {
            name: project,
            in: query,
            schema: { type: string },
            description: Only this Compose project or stack,
          }
        - name: seconds
          in: query
          schema: { type: integer, minimum: 1, default: 3600, x-checks: { maximum: 31622400 } }
          description: Only connections that are open or began in the last seconds
        - name: exact
          in: query
          schema: { type: boolean }
          description: Leave out the entries that are wider than what was used
      responses:
        '200': { $ref: '#/components/responses/PolicySuggestions' }
        default: { $ref: '#/components/responses/Error' }
  /v1/policy/suggestions/host:
    get:
      operationId: suggestHostPolicy
      summary: Suggest a rule for this host's firewall that allows the clients which its ports have answered
      parameters:
        - name: seconds
          in: query
          schema: { type: integer, minimum: 1, default: 3600, x-checks: { maximum: 31622400 } }
          description: Only clients of the last seconds
      responses:
        '200': { $ref: '#/components/responses/HostSuggestion' }
        default: { $ref: '#/components/responses/Error' }
  /v1/policy/suggestions/coverage:
    get:
      operationId: getSuggestionCoverage
      summary: Return for how long the observations of each running host are complete
      responses:
        '200': { $ref: '#/components/responses/ObservedTimes' }
        default: { $ref: '#/components/responses/Error' }
  /v1/policy/wait:
    get:
      operationId: waitPolicy
      summary: Wait until a revision is enforced on every endpoint of every running host
      parameters:
        - name: revision
          in: query
          required: true
          schema: { type: integer, minimum: 0, maximum: 9007199254740991 }
        - name: timeoutMs
          in: query
          description: Timeout in milliseconds; the default is 360000.
          schema: { type: integer, minimum: 0, maximum: 3600000 }
      responses:
        '200': { $ref: '#/components/responses/Wait' }
        default: { $ref: '#/components/responses/Error' }
  /v1/networks:
    get:
      operationId: listNetworks
      summary: List the networks of weir
      responses:
        '200': { $ref: '#/components/responses/Networks' }
        default: { $ref: '#/components/responses/Error' }
    post:
      operationId: createNetwork
      summary: Create a network, unless it exists with these settings. One that spans the cluster is created in Docker if the host has it
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/NetworkSpec' } } }
      responses:
        '200':
          description: The network
          content: { application/json: { schema: { $ref: '#/components/schemas/Network' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/networks/{id}:
    delete:
      operationId: deleteNetwork
      summary: Delete a network that has no containers on any host, by its name or ID
      parameters:
        - { name: id, in: path, required: true, schema: { type: string } }
      responses:
        '200':
          description: The former network
          content: { application/json: { schema: { $ref: '#/components/schemas/Network' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/cni:
    put:
      operationId: installCni
      summary: Install the plugin for CNI and netavark on the agent's host, and a CNI configuration for each network
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/CniInstallRequest' } } }
      responses:
        '200':
          description: The files
          content: { application/json: { schema: { $ref: '#/components/schemas/CniInstallation' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/kubernetes:
    get:
      operationId: getKubernetes
      summary: Return what this host is in Kubernetes
      responses:
        '200':
          description: Its role
          content: { application/json: { schema: { $ref: '#/components/schemas/KubernetesState' } } }
        default: { $ref: '#/components/responses/Error' }
    put:
      operationId: installKubernetes
      summary: Check and store credentials for Kubernetes, and install the CNI plugin. The agent restarts
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/KubernetesInstallRequest' } } }
      responses:
        '200':
          description: What was installed
          content: { application/json: { schema: { $ref: '#/components/schemas/KubernetesInstallation' } } }
        default: { $ref: '#/components/responses/Error' }
    delete:
      operationId: uninstallKubernetes
      summary: Remove the credentials and the CNI configuration. The agent restarts
      responses:
        '200':
          description: What was removed
          content: { application/json: { schema: { $ref: '#/components/schemas/KubernetesRemoval' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/kubernetes/node:
    get:
      operationId: getKubernetesNode
      summary: Return what the chart's pod must know about this node
      responses:
        '200':
          description: The node
          content: { application/json: { schema: { $ref: '#/components/schemas/KubernetesNodeState' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/kubernetes/manifest:
    get:
      operationId: getKubernetesManifest
      summary: Return the objects that Kubernetes needs for weir
      parameters:
        - { name: servicesOnly, in: query, schema: { type: boolean, enum: [true] } }
      responses:
        '200':
          description: The objects
          content: { application/json: { schema: { $ref: '#/components/schemas/KubernetesManifest' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/ipam:
    get:
      operationId: listPools
      summary: List address pools and their usage
      responses:
        '200': { $ref: '#/components/responses/Pools' }
        default: { $ref: '#/components/responses/Error' }
  /v1/nodes:
    get:
      operationId: listNodes
      summary: List the hosts of the cluster
      responses:
        '200': { $ref: '#/components/responses/Nodes' }
        default: { $ref: '#/components/responses/Error' }
  /v1/health:
    get:
      operationId: getClusterHealth
      summary: Return the state of the paths to the other hosts. Checks their TCP ports, for up to two seconds
      responses:
        '200': { $ref: '#/components/responses/ClusterHealth' }
        default: { $ref: '#/components/responses/Error' }
  /v1/cluster:
    get:
      operationId: getCluster
      summary: Return the state of the cluster, and that of the members of etcd
      responses:
        '200': { $ref: '#/components/responses/ClusterStatus' }
        default: { $ref: '#/components/responses/Error' }
    post:
      operationId: createCluster
      summary: Create a cluster with this host. The agent starts again after the response
      parameters:
        - {
            name: address,
            in: query,
            description: Address of this host in the cluster,
            schema: { type: string },
          }
      responses:
        '200': { $ref: '#/components/responses/JoinToken' }
        default: { $ref: '#/components/responses/Error' }
    delete:
      operationId: leaveCluster
      summary: Leave the cluster. The agent starts again after the response
      parameters:
        - name: force
          in: query
          description: Leave although the cluster does not answer, or has its data on this host only
          schema: { type: string, enum: ['true'] }
      responses:
        '200': { $ref: '#/components/responses/JoinedCluster' }
        default: { $ref: '#/components/responses/Error' }
  /v1/cluster/members:
    post:
      operationId: joinCluster
      summary: Join the cluster of a token. The agent starts again after the response
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/JoinRequest' } } }
      responses:
        '200': { $ref: '#/components/responses/JoinedCluster' }
        default: { $ref: '#/components/responses/Error' }
  /v1/cluster/members/{id}:
    delete:
      operationId: evictMember
      summary: Remove a host that cannot leave the cluster itself
      parameters:
        - { name: id, in: path, required: true, description: Name of the host, schema: { type: string } }
      responses:
        '200': { $ref: '#/components/responses/Eviction' }
        default: { $ref: '#/components/responses/Error' }
  /v1/cluster/backup:
    get:
      operationId: backUpCluster
      summary: Return the policy and the networks of the cluster
      responses:
        '200': { $ref: '#/components/responses/ClusterBackup' }
        default: { $ref: '#/components/responses/Error' }
    post:
      operationId: restoreCluster
      summary: Create a cluster with this host from a backup. The agent starts again after the response
      parameters:
        - { $ref: '#/components/parameters/Force' }
        - {
            name: address,
            in: query,
            description: Address of this host in the cluster,
            schema: { type: string },
          }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/ClusterBackup' } } }
      responses:
        '200': { $ref: '#/components/responses/JoinToken' }
        default: { $ref: '#/components/responses/Error' }
      x-checks: { bodyBytes: 16777216 }
  /v1/cluster/recovery:
    post:
      operationId: recoverCluster
      summary: Continue a cluster that has lost its etcd. The agent starts again after the response
      parameters:
        - {
            name: address,
            in: query,
            description: Address of this host in the cluster,
            schema: { type: string },
          }
      responses:
        '200': { $ref: '#/components/responses/JoinToken' }
        default: { $ref: '#/components/responses/Error' }
  /v1/cluster/encryption:
    get:
      operationId: getEncryption
      summary: Get the state of the encryption between hosts
      responses:
        '200': { $ref: '#/components/responses/Encryption' }
        default: { $ref: '#/components/responses/Error' }
    post:
      operationId: startEncryption
      summary: Begin to encrypt packets of containers between hosts
      responses:
        '200': { $ref: '#/components/responses/Encryption' }
        default: { $ref: '#/components/responses/Error' }
    delete:
      operationId: stopEncryption
      summary: Begin to send packets in the clear again
      responses:
        '200': { $ref: '#/components/responses/Encryption' }
        default: { $ref: '#/components/responses/Error' }
  /v1/cluster/encryption/keys:
    post:
      operationId: rotateKeys
      summary: Begin to replace the keys of all hosts
      responses:
        '200': { $ref: '#/components/responses/Encryption' }
        default: { $ref: '#/components/responses/Error' }
  /v1/mesh:
    get:
      operationId: getMesh
      summary: Get the state of the connected clusters, as all hosts of this cluster see it
      responses:
        '200':
          description: The mesh
          content: { application/json: { schema: { $ref: '#/components/schemas/MeshStatus' } } }
        default: { $ref: '#/components/responses/Error' }
    put:
      operationId: initMesh
      summary: Give this cluster a name and a range in a mesh, and create a token
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/MeshMember' } } }
      responses:
        '200':
          description: The token
          content: { application/json: { schema: { $ref: '#/components/schemas/MeshToken' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/mesh/tokens:
    post:
      operationId: createMeshToken
      summary: Create a token with which other clusters can connect within 24 hours
      parameters:
        - { name: rotate, in: query, description: Make all earlier tokens invalid, schema: { type: boolean } }
      responses:
        '200':
          description: The token
          content: { application/json: { schema: { $ref: '#/components/schemas/MeshToken' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/mesh/peers:
    post:
      operationId: connectCluster
      summary: Connect with the cluster that has created a token
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/MeshConnectRequest' } } }
      responses:
        '200':
          description: The other cluster, as this host sees it
          content: { application/json: { schema: { $ref: '#/components/schemas/MeshConnection' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/mesh/peers/{id}:
    delete:
      operationId: disconnectCluster
      summary: End the connection with a cluster, by its name
      parameters:
        - { name: id, in: path, required: true, schema: { type: string } }
      responses:
        '200':
          description: The former peer
          content: { application/json: { schema: { $ref: '#/components/schemas/MeshDisconnection' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/sandbox:
    post:
      operationId: planSandbox
      summary: Check the options of weir run, and get what it adds to a container. Changes nothing
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/SandboxSpec' } } }
      responses:
        '200':
          description: What the container needs
          content: { application/json: { schema: { $ref: '#/components/schemas/SandboxPlan' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/sandbox/starts:
    get:
      operationId: listStarts
      summary: List when the latest container of each name first started, as far as this agent has seen it
      responses:
        '200':
          description: The starts
          content:
            application/json:
              schema: { type: array, items: { $ref: '#/components/schemas/ContainerStart' } }
        default: { $ref: '#/components/responses/Error' }
  /v1/sandbox/unanswered:
    get:
      operationId: listUnanswered
      summary: List the latest TCP connections from these addresses that their server has refused or not answered
      parameters:
        - { name: source, in: query, schema: { type: array, items: { type: string } } }
      responses:
        '200':
          description: The connections
          content:
            application/json:
              schema: { type: array, items: { $ref: '#/components/schemas/Unanswered' } }
        default: { $ref: '#/components/responses/Error' }
  /v1/sandbox/jobs/{id}:
    put:
      operationId: startJob
      summary: Tie the next container with this name to the calling process, with which it ends
      parameters:
        - { name: id, in: path, required: true, description: Name of the container, schema: { type: string } }
      responses:
        '200':
          description: The job
          content: { application/json: { schema: { $ref: '#/components/schemas/SandboxJob' } } }
        default: { $ref: '#/components/responses/Error' }
    delete:
      operationId: endJob
      summary: End the job of the calling process, and its container if that still runs
      parameters:
        - { name: id, in: path, required: true, description: Name of the container, schema: { type: string } }
        - {
            name: failed,
            in: query,
            description: The command docker run has failed,
            schema: { type: boolean },
          }
        - { name: detach, in: query, description: Leave the container running, schema: { type: boolean } }
      responses:
        '200':
          description: The job
          content: { application/json: { schema: { $ref: '#/components/schemas/SandboxJob' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/ca:
    get:
      operationId: getAuthority
      summary: Get this host's certificate authority for rules inside TLS
      responses:
        '200':
          description: The authority
          content: { application/json: { schema: { $ref: '#/components/schemas/Authority' } } }
        default: { $ref: '#/components/responses/Error' }
    post:
      operationId: rotateAuthority
      summary: Replace the authority. Responds when the proxy and the bundle have the new one
      responses:
        '200':
          description: The authority
          content: { application/json: { schema: { $ref: '#/components/schemas/Authority' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/cluster/tokens/{id}:
    put:
      operationId: createLastingToken
      summary: Return the lasting token with this name, and create it if need be
      parameters:
        - { name: id, in: path, required: true, description: Name of the token, schema: { type: string } }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/LastingTokenSpec' } } }
      responses:
        '200': { $ref: '#/components/responses/JoinToken' }
        default: { $ref: '#/components/responses/Error' }
    delete:
      operationId: revokeLastingToken
      summary: Make a lasting token invalid, and return the remaining ones
      parameters:
        - { name: id, in: path, required: true, description: Name of the token, schema: { type: string } }
      responses:
        '200': { $ref: '#/components/responses/LastingTokens' }
        default: { $ref: '#/components/responses/Error' }
  /v1/cluster/tokens:
    get:
      operationId: listLastingTokens
      summary: List the lasting tokens, without their secrets
      responses:
        '200': { $ref: '#/components/responses/LastingTokens' }
        default: { $ref: '#/components/responses/Error' }
    post:
      operationId: createToken
      summary: Create a token with which other hosts can join within 24 hours
      parameters:
        - { name: rotate, in: query, description: Make all earlier tokens invalid, schema: { type: boolean } }
      responses:
        '200': { $ref: '#/components/responses/JoinToken' }
        default: { $ref: '#/components/responses/Error' }
  /v1/kvstore:
    get:
      operationId: listKeys
      summary: List entries of the store. The values of keys with secrets, such as "trust/", are null
      parameters:
        - { $ref: '#/components/parameters/KeyPrefix' }
        - { $ref: '#/components/parameters/LocalStore' }
      responses:
        '200': { $ref: '#/components/responses/StoreEntries' }
        default: { $ref: '#/components/responses/Error' }
  /v1/kvstore/watch:
    get:
      operationId: watchKeys
      summary: Stream all entries of the store and then their changes as JSON lines
      parameters:
        - { $ref: '#/components/parameters/KeyPrefix' }
        - { $ref: '#/components/parameters/LocalStore' }
      responses:
        '200':
          description: One StoreChange for each line
          content: { application/x-ndjson: { schema: { $ref: '#/components/schemas/StoreChange' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/ips:
    get:
      operationId: listAddresses
      summary: List addresses and prefixes with their identities
      responses:
        '200': { $ref: '#/components/responses/Addresses' }
        default: { $ref: '#/components/responses/Error' }
  /v1/names:
    get:
      operationId: listNames
      summary: List the external addresses to which DNS names of rules have resolved
      responses:
        '200': { $ref: '#/components/responses/Names' }
        default: { $ref: '#/components/responses/Error' }
  /v1/presets:
    get:
      operationId: listPresets
      summary: List the presets of this host for weir.egress
      responses:
        '200':
          description: Presets, sorted by name
          content:
            { application/json: { schema: { type: array, items: { $ref: '#/components/schemas/Preset' } } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/presets/{id}:
    get:
      operationId: getPreset
      summary: Show a preset
      parameters:
        - { name: id, in: path, required: true, description: NAME or @NAME, schema: { type: string } }
      responses:
        '200':
          description: The preset
          content: { application/json: { schema: { $ref: '#/components/schemas/Preset' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/notify/test:
    post:
      operationId: testNotify
      summary: Have each host send a test message to its webhooks
      parameters:
        - { name: local, in: query, description: Only this host, schema: { type: boolean } }
      responses:
        '200':
          description: The result of each host, this one first
          content:
            {
              application/json:
                { schema: { type: array, items: { $ref: '#/components/schemas/NotifyTest' } } },
            }
        default: { $ref: '#/components/responses/Error' }
  /v1/page/passwords/{id}:
    put:
      operationId: setPagePassword
      summary: Set the web page's password for a role, and end the logins of that role
      parameters:
        - { name: id, in: path, required: true, schema: { type: string, enum: [admin, viewer] } }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/PagePassword' } } }
      responses:
        '200':
          description: The result
          content: { application/json: { schema: { $ref: '#/components/schemas/PagePasswordChange' } } }
        default: { $ref: '#/components/responses/Error' }
      x-checks: { isSecret: true }
    delete:
      operationId: removePagePassword
      summary: Remove the web page's password for a role, and end the logins of that role
      parameters:
        - { name: id, in: path, required: true, schema: { type: string, enum: [admin, viewer] } }
      responses:
        '200':
          description: The result
          content: { application/json: { schema: { $ref: '#/components/schemas/PagePasswordChange' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/page/logins:
    get:
      operationId: listPageLogins
      summary: List the logins of the web page
      responses:
        '200':
          description: Logins, the oldest first
          content:
            {
              application/json:
                { schema: { type: array, items: { $ref: '#/components/schemas/PageLogin' } } },
            }
        default: { $ref: '#/components/responses/Error' }
  /v1/page/logins/{id}:
    delete:
      operationId: endPageLogins
      summary: End a login of the web page, or all
      parameters:
        - {
            name: id,
            in: path,
            required: true,
            description: The ID of a login or the word all,
            schema: { type: string },
          }
      responses:
        '200':
          description: The logins that have ended
          content:
            {
              application/json:
                { schema: { type: array, items: { $ref: '#/components/schemas/PageLogin' } } },
            }
        default: { $ref: '#/components/responses/Error' }
  /v1/page/session:
    get:
      operationId: getPageSession
      summary: Show the login of the request's token
      description: Only on the socket of the page's server.
      responses:
        '200':
          description: The login
          content: { application/json: { schema: { $ref: '#/components/schemas/PageLogin' } } }
        default: { $ref: '#/components/responses/Error' }
    post:
      operationId: openPageSession
      summary: Log in to the web page
      description: Only on the socket of the page's server.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/PagePassword' } } }
      responses:
        '200':
          description: The login and its token
          content: { application/json: { schema: { $ref: '#/components/schemas/PageSession' } } }
        default: { $ref: '#/components/responses/Error' }
      x-checks: { isSecret: true }
    delete:
      operationId: closePageSession
      summary: End the login of the request's token
      description: Only on the socket of the page's server.
      responses:
        '200':
          description: The login that has ended
          content: { application/json: { schema: { $ref: '#/components/schemas/PageLogin' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/secrets:
    get:
      operationId: listSecrets
      summary: List the secrets of this host. No call returns a value or a key.
      responses:
        '200':
          description: Secrets, sorted by name
          content:
            { application/json: { schema: { type: array, items: { $ref: '#/components/schemas/Secret' } } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/secrets/{id}:
    put:
      operationId: setSecret
      summary: Create or change a secret; fields that are missing stay as they are
      description: Responds when it is stored, and the proxy uses it.
      parameters:
        - {
            name: id,
            in: path,
            required: true,
            description: NAME or NAMESPACE%2FNAME,
            schema: { type: string },
          }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/SecretSpec' } } }
      responses:
        '200':
          description: The secret
          content: { application/json: { schema: { $ref: '#/components/schemas/SecretChange' } } }
        default: { $ref: '#/components/responses/Error' }
      x-checks: { bodyBytes: 16777216, isSecret: true }
    delete:
      operationId: deleteSecret
      summary: Delete a secret
      parameters:
        - { name: id, in: path, required: true, schema: { type: string } }
      responses:
        '200':
          description: The containers and rules that have lost it
          content: { application/json: { schema: { $ref: '#/components/schemas/SecretUsers' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/floating/addresses:
    get:
      operationId: listFloatingAddresses
      summary: List the floating addresses that services have
      responses:
        '200':
          description: Addresses, in ascending order
          content:
            {
              application/json:
                { schema: { type: array, items: { $ref: '#/components/schemas/FloatingAddress' } } },
            }
        default: { $ref: '#/components/responses/Error' }
  /v1/floating/addresses/{id}:
    delete:
      operationId: releaseFloatingAddress
      summary: Release the address of a service that does not run
      parameters:
        - { name: id, in: path, required: true, schema: { type: string } }
      responses:
        '200':
          description: The address and its former service
          content: { application/json: { schema: { $ref: '#/components/schemas/FloatingRelease' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/floating/ranges:
    get:
      operationId: listFloatingRanges
      summary: List the ranges of floating addresses
      responses:
        '200':
          description: Ranges, sorted by name
          content:
            {
              application/json:
                { schema: { type: array, items: { $ref: '#/components/schemas/FloatingRange' } } },
            }
        default: { $ref: '#/components/responses/Error' }
  /v1/floating/ranges/{id}:
    put:
      operationId: addFloatingRange
      summary: Add a range, or set the hosts of one with the same addresses and method
      parameters:
        - { name: id, in: path, required: true, schema: { type: string } }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/FloatingRangeSpec' } } }
      responses:
        '200':
          description: The range
          content: { application/json: { schema: { $ref: '#/components/schemas/FloatingRangeChange' } } }
        default: { $ref: '#/components/responses/Error' }
    delete:
      operationId: deleteFloatingRange
      summary: Delete a range that no service uses
      parameters:
        - { name: id, in: path, required: true, schema: { type: string } }
      responses:
        '200':
          description: The former range
          content: { application/json: { schema: { $ref: '#/components/schemas/FloatingRange' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/services:
    get:
      operationId: listServices
      summary: List services and published ports
      parameters:
        - name: project
          in: query
          description: Only those with a container of this Compose project
          schema: { type: string, minLength: 1, maxLength: 256, x-checks: { minLength: 0 } }
        - name: service
          in: query
          description: Only those with a container of this Compose service
          schema: { type: string, minLength: 1, maxLength: 256, x-checks: { minLength: 0 } }
        - { $ref: '#/components/parameters/ServiceName' }
        - { $ref: '#/components/parameters/ServiceNetwork' }
      responses:
        '200': { $ref: '#/components/responses/Services' }
        default: { $ref: '#/components/responses/Error' }
    post:
      operationId: createService
      summary: Create a port of a service
      description: Does nothing if it exists with the same settings.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/ServiceSpec' } } }
      responses:
        '200': { $ref: '#/components/responses/Services' }
        default: { $ref: '#/components/responses/Error' }
    patch:
      operationId: updateService
      summary: Change settings of a service; those that are missing stay as they are
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/ServiceSpec' } } }
      responses:
        '200': { $ref: '#/components/responses/Services' }
        default: { $ref: '#/components/responses/Error' }
    delete:
      operationId: deleteService
      summary: Delete a service with its address, or one of its ports
      description: Does nothing if it does not exist.
      parameters:
        - { $ref: '#/components/parameters/ServiceName' }
        - { $ref: '#/components/parameters/ServiceNetwork' }
        - name: port
          in: query
          description: Only this port of the service
          schema: { type: integer, minimum: 1, maximum: 65535 }
      responses:
        '200': { $ref: '#/components/responses/Deletion' }
        default: { $ref: '#/components/responses/Error' }
  /v1/services/{id}:
    get:
      operationId: getService
      summary: Get a service or a published port by its number
      parameters:
        - { name: id, in: path, required: true, schema: { type: integer, minimum: 0, maximum: 4294967295 } }
      responses:
        '200': { $ref: '#/components/responses/Service' }
        default: { $ref: '#/components/responses/Error' }
  /v1/bpf/policy:
    get:
      operationId: listBpfPolicy
      summary: List entries of the policy map in the kernel
      parameters:
        - name: endpoint
          in: query
          description: Only entries of this endpoint's identity. The format is that of /v1/endpoints/{id}.
          schema: { type: string, maxLength: 256 }
      responses:
        '200': { $ref: '#/components/responses/BpfPolicy' }
        default: { $ref: '#/components/responses/Error' }
  /v1/bpf/ct:
    get:
      operationId: listBpfConnections
      summary: List connection tracking entries
      responses:
        '200': { $ref: '#/components/responses/BpfConnections' }
        default: { $ref: '#/components/responses/Error' }
  /v1/bpf/ipcache:
    get:
      operationId: listBpfIpcache
      summary: List entries of the ipcache map, which maps addresses to identities
      responses:
        '200': { $ref: '#/components/responses/BpfIpcache' }
        default: { $ref: '#/components/responses/Error' }
  /v1/bpf/endpoint:
    get:
      operationId: listBpfEndpoints
      summary: List entries of the endpoint map
      responses:
        '200': { $ref: '#/components/responses/BpfEndpoints' }
        default: { $ref: '#/components/responses/Error' }
  /v1/bpf/lb:
    get:
      operationId: listBpfServices
      summary: List entries of the map of published ports
      responses:
        '200': { $ref: '#/components/responses/BpfServices' }
        default: { $ref: '#/components/responses/Error' }
  /v1/bpf/metrics:
    get:
      operationId: listBpfMetrics
      summary: List packet and byte counters by drop reason and direction
      responses:
        '200': { $ref: '#/components/responses/BpfMetrics' }
        default: { $ref: '#/components/responses/Error' }
  /v1/monitor:
    get:
      operationId: monitor
      summary: Stream flow events, one JSON object per line, until the client disconnects
      description: A client that reads too slowly loses events. A record of type lost contains their number.
      parameters:
        - name: type
          in: query
          description: >-
            Event types, separated by commas or repeated; the default is all. Denied requests also match drop and
            policy-verdict, and audited ones policy-verdict.
          schema:
            {
              type: string,
              examples: ['drop,policy-verdict'],
              x-checks: { type: array, items: { type: string } },
            }
        - name: from
          in: query
          description: Source endpoint number; repeat it to match any of several
          schema: { type: array, items: { $ref: '#/components/schemas/EndpointId' } }
        - name: to
          in: query
          description: Destination endpoint number; repeat it to match any of several
          schema: { type: array, items: { $ref: '#/components/schemas/EndpointId' } }
        - name: relatedTo
          in: query
          description: Source or destination endpoint number; repeat it to match any of several
          schema: { type: array, items: { $ref: '#/components/schemas/EndpointId' } }
      responses:
        '200':
          description: Events
          content:
            application/x-ndjson:
              schema: { $ref: '#/components/schemas/MonitorRecord' }
        default: { $ref: '#/components/responses/Error' }
  /v1/block/lists:
    get:
      operationId: listBlockLists
      summary: List the block lists of this host
      responses:
        '200':
          description: Lists
          content:
            application/json:
              schema: { type: array, items: { $ref: '#/components/schemas/BlockList' } }
        default: { $ref: '#/components/responses/Error' }
  /v1/block/lists/{id}:
    get:
      operationId: getBlockList
      summary: List the entries of a block list
      parameters:
        - { name: id, in: path, required: true, description: Name of the list, schema: { type: string } }
      responses:
        '200':
          description: Entries
          content:
            application/json:
              schema: { type: array, items: { $ref: '#/components/schemas/BlockEntry' } }
        default: { $ref: '#/components/responses/Error' }
    put:
      operationId: importBlockList
      summary: Replace a block list by the entries of a file
      parameters:
        - { name: id, in: path, required: true, description: Name of the list, schema: { type: string } }
        - {
            name: seconds,
            in: query,
            description: How long new entries last,
            schema: { type: integer, x-checks: { minimum: 1, maximum: 315360000 } },
          }
        - { name: force, in: query, description: Also cut open SSH connections, schema: { type: boolean } }
        - {
            name: allowEmpty,
            in: query,
            description: Accept a file without entries,
            schema: { type: boolean },
          }
        - {
            name: url,
            in: query,
            description: 'Download the list from here in place of the body, and keep it current',
            schema: { type: string, x-checks: { maxLength: 2048 } },
          }
        - {
            name: everySeconds,
            in: query,
            description: 'With url, the time between downloads',
            schema: { type: integer, x-checks: { minimum: 1, maximum: 315360000 } },
          }
        - { name: name, in: query, description: Name of the file for messages, schema: { type: string } }
        - {
            name: files,
            in: query,
            description: 'If the body has several files, one after the other: BYTES:NAME for each',
            schema: { type: array, items: { type: string } },
          }
        - {
            name: set,
            in: query,
            description: 'Block nobody, and serve as a set of the host firewall',
            schema: { type: boolean },
          }
        - {
            name: publicOnly,
            in: query,
            description: Leave out private and reserved ranges,
            schema: { type: boolean },
          }
        - { $ref: '#/components/parameters/BlockInbound' }
        - { $ref: '#/components/parameters/BlockPorts' }
        - { $ref: '#/components/parameters/BlockAllHosts' }
        - { $ref: '#/components/parameters/RollbackSeconds' }
      requestBody:
        required: true
        content: { text/plain: { schema: { type: string } } }
      responses:
        '200':
          description: The change, which is in force
          content:
            application/json:
              schema: { $ref: '#/components/schemas/BlockChange' }
        default: { $ref: '#/components/responses/Error' }
    patch:
      operationId: editBlockList
      summary: Add entries to a block list, or delete some
      parameters:
        - { name: id, in: path, required: true, description: Name of the list, schema: { type: string } }
        - {
            name: seconds,
            in: query,
            description: How long new entries last,
            schema: { type: integer, x-checks: { minimum: 1, maximum: 315360000 } },
          }
        - { name: force, in: query, description: Also cut open SSH connections, schema: { type: boolean } }
        - { $ref: '#/components/parameters/BlockInbound' }
        - { $ref: '#/components/parameters/BlockPorts' }
        - { $ref: '#/components/parameters/BlockAllHosts' }
        - { $ref: '#/components/parameters/RollbackSeconds' }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/BlockEdit' } } }
      responses:
        '200':
          description: The change, which is in force
          content:
            application/json:
              schema: { $ref: '#/components/schemas/BlockChange' }
        default: { $ref: '#/components/responses/Error' }
      x-checks: { bodyBytes: 16777216 }
    delete:
      operationId: deleteBlockList
      summary: Delete all entries of a block list
      parameters:
        - { name: id, in: path, required: true, description: Name of the list, schema: { type: string } }
        - { $ref: '#/components/parameters/BlockAllHosts' }
      responses:
        '200':
          description: The change, which is in force
          content:
            application/json:
              schema: { $ref: '#/components/schemas/BlockChange' }
        default: { $ref: '#/components/responses/Error' }
  /v1/block/exemptions:
    get:
      operationId: listBlockExemptions
      summary: List the addresses that no list blocks
      responses:
        '200': { $ref: '#/components/responses/BlockExemptions' }
        default: { $ref: '#/components/responses/Error' }
    patch:
      operationId: editBlockExemptions
      summary: Add exemptions, or delete some
      parameters:
        - { name: force, in: query, description: Also cut open SSH connections, schema: { type: boolean } }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/BlockEdit' } } }
      responses:
        '200': { $ref: '#/components/responses/BlockExemptions' }
        default: { $ref: '#/components/responses/Error' }
      x-checks: { bodyBytes: 2097152 }
  /v1/block/exemptions/warnings:
    get:
      operationId: listBlockExemptionWarnings
      summary: Return a line for each exemption that lifts most bans, and one if the exemptions are not saved yet
      responses:
        '200':
          description: The warnings
          content: { application/json: { schema: { type: array, items: { type: string } } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/block/check:
    get:
      operationId: checkBlock
      summary: Find the entries that contain an address or a domain
      parameters:
        - {
            name: address,
            in: query,
            required: true,
            schema: { type: string, x-checks: { minLength: 1, maxLength: 256 } },
          }
      responses:
        '200':
          description: Result
          content:
            application/json:
              schema: { $ref: '#/components/schemas/BlockCheck' }
        default: { $ref: '#/components/responses/Error' }
  /v1/adoption:
    get:
      operationId: getAdoption
      summary: Return the Compose projects that `weir adopt` has moved, and the moves that have not ended
      responses:
        '200':
          description: The records
          content: { application/json: { schema: { $ref: '#/components/schemas/Adoption' } } }
        default: { $ref: '#/components/responses/Error' }
    patch:
      operationId: changeAdoption
      summary: Change these records, all at once. It is for `weir adopt` and `weir policy suggest --override`
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/AdoptionChange' } } }
      responses:
        '200':
          description: The change is stored
          content: { application/json: { schema: { type: object, additionalProperties: false } } }
        default: { $ref: '#/components/responses/Error' }
      x-checks: { bodyBytes: 8388608 }
  /v1/adoption/bridge-rules:
    get:
      operationId: listBridgeRules
      summary: List the chains of the host's firewall that have rules for these bridges, but not for weir's devices
      parameters:
        - { name: bridge, in: query, schema: { type: array, items: { type: string } } }
      responses:
        '200':
          description: The chains
          content:
            application/json:
              schema: { type: array, items: { $ref: '#/components/schemas/BridgeRules' } }
        default: { $ref: '#/components/responses/Error' }
  /v1/adoption/inner-rules:
    get:
      operationId: listInnerRules
      summary: List the rules of the host's firewall that drop traffic between the containers of a bridge
      parameters:
        - { name: bridge, in: query, required: true, schema: { type: string } }
        - { name: subnet, in: query, schema: { type: array, items: { type: string } } }
        - name: exceptPort
          in: query
          description: Leave out the rules that only match these original destination ports
          schema: { type: array, items: { type: integer, minimum: 1, maximum: 65535 } }
      responses:
        '200':
          description: The position and chain of each rule
          content:
            application/json:
              schema: { type: array, items: { type: string } }
        default: { $ref: '#/components/responses/Error' }
  /v1/protection:
    get:
      operationId: getProtection
      summary: List the protected projects and containers with their rules
      parameters:
        - {
            name: name,
            in: query,
            description: 'Default: all',
            schema: { type: array, items: { type: string } },
          }
      responses:
        '200':
          description: Their states and rules
          content: { application/json: { schema: { $ref: '#/components/schemas/Protection' } } }
        default: { $ref: '#/components/responses/Error' }
    post:
      operationId: changeProtection
      summary: Change the states or the rules of weir protect
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/ProtectionRequest' } } }
      responses:
        '200':
          description: What has changed, or would change
          content: { application/json: { schema: { $ref: '#/components/schemas/ProtectionChange' } } }
        default: { $ref: '#/components/responses/Error' }
      x-checks: { bodyBytes: 16777216 }
  /v1/protection/export:
    get:
      operationId: exportProtection
      summary: Get the rules of weir protect as a file, as labels and as a policy
      parameters:
        - {
            name: name,
            in: query,
            description: 'Default: all',
            schema: { type: array, items: { type: string } },
          }
      responses:
        '200':
          description: All forms
          content: { application/json: { schema: { $ref: '#/components/schemas/ProtectionExport' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/review:
    get:
      operationId: getReview
      summary: List the new and denied connections of all hosts that wait for a decision
      parameters:
        - {
            name: outside,
            in: query,
            description: List the denied clients of the internet by port,
            schema: { type: boolean },
          }
      responses:
        '200':
          description: The open entries, denials first
          content: { application/json: { schema: { $ref: '#/components/schemas/Review' } } }
        default: { $ref: '#/components/responses/Error' }
    post:
      operationId: decideReview
      summary: Allow or deny entries, or undo such a decision
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/ReviewDecision' } } }
      responses:
        '200':
          description: What has changed
          content: { application/json: { schema: { $ref: '#/components/schemas/ProtectionChange' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/allows:
    get:
      operationId: listAllows
      summary: List the running containers that have allows
      responses:
        '200':
          description: Containers with their allows
          content:
            application/json:
              schema: { type: array, items: { $ref: '#/components/schemas/ContainerAllows' } }
        default: { $ref: '#/components/responses/Error' }
  /v1/allows/{id}:
    get:
      operationId: getAllows
      summary: List the allows of a running container
      parameters:
        - { name: id, in: path, required: true, description: Name or ID, schema: { type: string } }
      responses:
        '200':
          description: Its allows
          content: { application/json: { schema: { $ref: '#/components/schemas/ContainerAllows' } } }
        default: { $ref: '#/components/responses/Error' }
    post:
      operationId: addAllows
      summary: Add to the egress of a running container; refused for a client in a container
      parameters:
        - { name: id, in: path, required: true, description: Name or ID, schema: { type: string } }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/AllowRequest' } } }
      responses:
        '200':
          description: The added allows, which are in effect
          content: { application/json: { schema: { $ref: '#/components/schemas/ContainerAllows' } } }
        default: { $ref: '#/components/responses/Error' }
    delete:
      operationId: removeAllows
      summary: Remove allows of a running container; refused for a client in a container
      parameters:
        - { name: id, in: path, required: true, description: Name or ID, schema: { type: string } }
        - name: rule
          in: query
          description: 'Default: all'
          schema: { type: array, items: { type: string } }
      responses:
        '200':
          description: The removed allows
          content: { application/json: { schema: { $ref: '#/components/schemas/ContainerAllows' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/flows:
    post:
      operationId: flows
      summary: Stream recorded flows of the cluster, one JSON object per line
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: '#/components/schemas/FlowQuery' }
      responses:
        '200':
          description: Flows, the oldest first
          content:
            application/x-ndjson:
              schema: { $ref: '#/components/schemas/FlowRecord' }
        default: { $ref: '#/components/responses/Error' }
  /v1/flows/flush:
    post:
      operationId: flushFlows
      summary: Wait until this host has recorded the requests that its proxies have logged so far
      responses:
        '200':
          description: The result
          content:
            application/json:
              schema: { $ref: '#/components/schemas/FlowFlush' }
        default: { $ref: '#/components/responses/Error' }
  /v1/flows/explain:
    post:
      operationId: explainFlow
      summary: Say why a denied flow would be denied now, and what would let it pass
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: '#/components/schemas/Flow' } } }
      responses:
        '200':
          description: The reason and the remedy
          content: { application/json: { schema: { $ref: '#/components/schemas/FlowExplanation' } } }
        default: { $ref: '#/components/responses/Error' }
  /v1/flows/hosts:
    get:
      operationId: flowHosts
      summary: List the hosts with the number of their flows
      responses:
        '200':
          description: Hosts
          content:
            application/json:
              schema: { type: array, items: { $ref: '#/components/schemas/FlowHost' } }
        default: { $ref: '#/components/responses/Error' }
  /v1/connections:
    get:
      operationId: listOpenConnections
      summary: List the open connections of all hosts, one for each client, server and port
      responses:
        '200':
          description: Connections by host
          content:
            application/json:
              schema: { $ref: '#/components/schemas/OpenConnections' }
        default: { $ref: '#/components/responses/Error' }
  /v1/history:
    get:
      operationId: getHistory
      summary: Return the totals of each edge in a time, from all hosts
      parameters:
        - name: seconds
          in: query
          schema: { type: integer, minimum: 1, default: 3600, x-checks: { maximum: 31622400 } }
          description: Only edges that were used in the last seconds
      responses:
        '200':
          description: Edges, and the time that they cover
          content:
            application/json:
              schema: { $ref: '#/components/schemas/History' }
        default: { $ref: '#/components/responses/Error' }
  /v1/history/activity:
    get:
      operationId: getActivity
      summary: Return the edges of one service or container and its traffic over time, from all hosts
      parameters:
        - name: name
          in: query
          required: true
          schema: { type: string, minLength: 1, maxLength: 600 }
          description: PROJECT/SERVICE or the name of a container, as the ends of edges have it
        - name: seconds
          in: query
          schema: { type: integer, minimum: 1, default: 3600, x-checks: { maximum: 31622400 } }
          description: Only edges that were used in the last seconds
      responses:
        '200':
          description: Edges, the points of a chart, and the time that they cover
          content:
            application/json:
              schema: { $ref: '#/components/schemas/Activity' }
        default: { $ref: '#/components/responses/Error' }
  /v1/metrics:
    get:
      operationId: metrics
      summary: List the metrics of this host
      responses:
        '200':
          description: Samples
          content:
            application/json:
              schema: { type: array, items: { $ref: '#/components/schemas/MetricSample' } }
        default: { $ref: '#/components/responses/Error' }

components:
  parameters:
    Labels:
      name: labels
      in: query
      description: Only those with this label; repeat it to require several labels.
      schema:
        {
          type: array,
          items: { type: string, maxLength: 512 },
          maxItems: 64,
          x-checks: { items: { minLength: 1 } },
        }
      explode: true
    Force:
      name: force
      in: query
      description: Make the change although it cuts an SSH connection
      schema: { type: boolean }
    BlockAllHosts:
      name: allHosts
      in: query
      description: Repeat the change on the other hosts of the cluster
      schema: { type: boolean }
    BlockInbound:
      name: inbound
      in: query
      description: Block only new inbound connections
      schema: { type: boolean }
    BlockPorts:
      name: ports
      in: query
      description: 'Block only packets to these ports, such as 22,8000-8100/tcp'
      schema: { type: string, maxLength: 512 }
    RollbackSeconds:
      name: rollbackSeconds
      in: query
      description: Restore the former rules after this time, unless the change is confirmed
      schema: { type: integer, minimum: 1, maximum: 86400 }
    KeyPrefix:
      name: prefix
      in: query
      description: Only keys that start with this text
      schema: { type: string, maxLength: 512 }
    LocalStore:
      name: local
      in: query
      description: Use the store of this host, not that of the cluster
      schema: { type: string, enum: ['true'] }
    ServiceName:
      name: name
      in: query
      description: Name of the service
      schema: { type: string, minLength: 1, maxLength: 256, x-checks: { minLength: 0 } }
    ServiceNetwork:
      name: network
      in: query
      description: Name or id of its Docker network; needed if services on several networks have the same name
      schema: { type: string, minLength: 1, maxLength: 256, x-checks: { minLength: 0 } }

  responses:
    Error:
      description: Error with a one-line message
      content: { application/json: { schema: { $ref: '#/components/schemas/Error' } } }
    Status:
      description: Status
      content: { application/json: { schema: { $ref: '#/components/schemas/Status' } } }
    Version:
      description: Versions
      content: { application/json: { schema: { $ref: '#/components/schemas/Version' } } }
    Settings:
      description: Settings
      content:
        { application/json: { schema: { type: array, items: { $ref: '#/components/schemas/Setting' } } } }
    Options:
      description: Options
      content: { application/json: { schema: { $ref: '#/components/schemas/EndpointOptions' } } }
    Endpoints:
      description: Endpoints, sorted by number
      content:
        application/json:
          schema:
            oneOf:
              - { type: array, items: { $ref: '#/components/schemas/Endpoint' } }
              - { $ref: '#/components/schemas/ClusterEndpoints' }
    Endpoint:
      description: Endpoint
      content: { application/json: { schema: { $ref: '#/components/schemas/Endpoint' } } }
    Identities:
      description: Identities, sorted by number
      content:
        { application/json: { schema: { type: array, items: { $ref: '#/components/schemas/Identity' } } } }
    Identity:
      description: Identity
      content: { application/json: { schema: { $ref: '#/components/schemas/Identity' } } }
    Policy:
      description: Policy
      content: { application/json: { schema: { $ref: '#/components/schemas/Policy' } } }
    BlockExemptions:
      description: Addresses and CIDRs
      content: { application/json: { schema: { type: array, items: { type: string } } } }
    Revision:
      description: The new revision and the number of changed rules
      content: { application/json: { schema: { $ref: '#/components/schemas/Revision' } } }
    Import:
      description: The new revision, with a report on each imported rule
      content: { application/json: { schema: { $ref: '#/components/schemas/Import' } } }
    Validation:
      description: The files are valid
      content: { application/json: { schema: { $ref: '#/components/schemas/Validation' } } }
    Preview:
      description: Changes that the import would make
      content: { application/json: { schema: { $ref: '#/components/schemas/PolicyPreview' } } }
    Trace:
      description: Verdict
      content: { application/json: { schema: { $ref: '#/components/schemas/TraceResult' } } }
    Wait:
      description: The enforced revision, and whether the requested one is reached
      content: { application/json: { schema: { $ref: '#/components/schemas/Wait' } } }
    Networks:
      description: Networks
      content:
        { application/json: { schema: { type: array, items: { $ref: '#/components/schemas/Network' } } } }
    Pools:
      description: Pools
      content: { application/json: { schema: { type: array, items: { $ref: '#/components/schemas/Pool' } } } }
    Nodes:
      description: Hosts
      content: { application/json: { schema: { type: array, items: { $ref: '#/components/schemas/Node' } } } }
    ClusterHealth:
      description: The other hosts, sorted by name
      content: { application/json: { schema: { $ref: '#/components/schemas/ClusterHealth' } } }
    Addresses:
      description: Addresses
      content:
        { application/json: { schema: { type: array, items: { $ref: '#/components/schemas/Address' } } } }
    ObservedTimes:
      description: One entry for each host
      content:
        application/json:
          schema: { type: array, items: { $ref: '#/components/schemas/ObservedTime' } }
    HostSuggestion:
      description: The suggestion for this host; `ingress` has the entries for `weir firewall set`
      content:
        application/json:
          schema: { $ref: '#/components/schemas/PolicySuggestion' }
    PolicySuggestions:
      description: One suggestion for each container or service
      content:
        application/json:
          schema: { type: array, items: { $ref: '#/components/schemas/PolicySuggestion' } }
    Names:
      description: Names with their addresses
      content:
        {
          application/json: { schema: { type: array, items: { $ref: '#/components/schemas/ResolvedName' } } },
        }
    Services:
      description: Published ports
      content:
        { application/json: { schema: { type: array, items: { $ref: '#/components/schemas/Service' } } } }
    LastingTokens:
      description: The lasting tokens
      content:
        {
          application/json: { schema: { type: array, items: { $ref: '#/components/schemas/LastingToken' } } },
        }
    JoinToken:
      description: A join token
      content: { application/json: { schema: { $ref: '#/components/schemas/JoinToken' } } }
    ClusterStatus:
      description: The cluster
      content: { application/json: { schema: { $ref: '#/components/schemas/ClusterStatus' } } }
    ClusterBackup:
      description: The backup
      content: { application/json: { schema: { $ref: '#/components/schemas/ClusterBackup' } } }
    StoreEntries:
      description: Entries, sorted by key
      content:
        { application/json: { schema: { type: array, items: { $ref: '#/components/schemas/StoreEntry' } } } }
    Encryption:
      description: The encryption between hosts
      content: { application/json: { schema: { $ref: '#/components/schemas/Encryption' } } }
    Eviction:
      description: The host
      content: { application/json: { schema: { $ref: '#/components/schemas/Eviction' } } }
    JoinedCluster:
      description: The cluster
      content: { application/json: { schema: { $ref: '#/components/schemas/JoinedCluster' } } }
    Deletion:
      description: The number of deleted ports of the service
      content: { application/json: { schema: { $ref: '#/components/schemas/Deletion' } } }
    Service:
      description: Service or published port
      content: { application/json: { schema: { $ref: '#/components/schemas/Service' } } }
    BpfServices:
      description: Entries
      content:
        { application/json: { schema: { type: array, items: { $ref: '#/components/schemas/BpfService' } } } }
    BpfPolicy:
      description: Entries
      content:
        {
          application/json:
            { schema: { type: array, items: { $ref: '#/components/schemas/BpfPolicyEntry' } } },
        }
    BpfConnections:
      description: Entries
      content:
        {
          application/json:
            { schema: { type: array, items: { $ref: '#/components/schemas/BpfConnection' } } },
        }
    BpfIpcache:
      description: Entries
      content:
        {
          application/json:
            { schema: { type: array, items: { $ref: '#/components/schemas/BpfIpcacheEntry' } } },
        }
    BpfEndpoints:
      description: Entries
      content:
        { application/json: { schema: { type: array, items: { $ref: '#/components/schemas/BpfEndpoint' } } } }
    BpfMetrics:
      description: Counters
      content:
        { application/json: { schema: { type: array, items: { $ref: '#/components/schemas/BpfMetric' } } } }

  schemas:
    Error:
      type: object
      additionalProperties: false
      required: [code, message]
      properties:
        code: { type: string, description: 'An error code of docs/reference/errors.md' }
        message: { type: string, description: One line }
        hint: { type: string, description: What to do }
    Health:
      type: string
      enum: [ok, warning, failure]
    BlockList:
      type: object
      additionalProperties: false
      required: [name, entries, addresses, prefixes]
      properties:
        name: { type: string }
        entries: { type: integer }
        addresses: { type: integer }
        prefixes: { type: integer }
        domains: { type: integer, description: 'Domains and their exceptions, if it has any' }
        set: { type: boolean, description: 'It blocks nobody, and rules of the host firewall can name it' }
        inbound: { type: boolean, description: It blocks only new inbound connections }
        ports: { type: string, description: It blocks only packets to these ports }
        source:
          type: object
          additionalProperties: false
          description: Present if the list keeps itself current
          required: [url, everySeconds]
          properties:
            url: { type: string, description: Without credentials and query }
            everySeconds: { type: integer }
            updatedAt: { type: string, description: 'The last good download, as RFC 3339 in UTC' }
            error: { type: string, description: Why the last download was not used }
    BlockEntry:
      type: object
      additionalProperties: false
      required: [list, entry]
      properties:
        list: { type: string }
        entry: { type: string, description: 'An address, a CIDR, a domain or an exception for a domain' }
        expiresAt: { type: string, format: date-time }
    BlockEdit:
      type: object
      additionalProperties: false
      properties:
        add: { type: array, items: { type: string }, x-checks: { maxItems: 4096, items: { maxLength: 256 } } }
        delete:
          { type: array, items: { type: string }, x-checks: { maxItems: 4096, items: { maxLength: 256 } } }
    BlockChange:
      type: object
      additionalProperties: false
      required: [list, entries, added, removed, warnings]
      properties:
        list: { type: string }
        entries: { type: integer, description: Size of the list afterwards }
        domains:
          { type: integer, description: 'Domains and exceptions afterwards, if the change contains any' }
        skipped: { type: integer, description: Entries in files of domains that weir cannot use }
        added: { type: integer }
        removed: { type: integer }
        warnings: { type: array, items: { type: string } }
        otherHosts:
          type: array
          description: Only in a cluster
          items: { $ref: '#/components/schemas/BlockHostChange' }
    BlockHostChange:
      type: object
      additionalProperties: false
      required: [node, state, messages]
      properties:
        node: { type: string }
        state: { type: string, enum: [changed, unchanged, unconfirmed] }
        messages:
          { type: array, description: 'Its warnings, or why it has not confirmed', items: { type: string } }
    BlockCheck:
      type: object
      additionalProperties: false
      required: [address, blocked, entries]
      properties:
        address: { type: string }
        blocked: { type: boolean }
        entries: { type: array, items: { $ref: '#/components/schemas/BlockEntry' } }
        only: { type: string, description: 'What is dropped, unless that is every packet' }
        exemption: { type: string, description: Why a listed address is not blocked }
    Component:
      type: object
      additionalProperties: false
      required: [state, message]
      properties:
        state: { $ref: '#/components/schemas/Health' }
        message: { type: string }
        details:
          type: object
          description: Values that `weir status --verbose` shows
          additionalProperties: { type: [string, number, boolean] }
    Status:
      type: object
      additionalProperties: false
      required: [state, components]
      properties:
        state: { $ref: '#/components/schemas/Health' }
        components:
          type: object
          description: Components by name, in display order
          additionalProperties: { $ref: '#/components/schemas/Component' }
    Version:
      type: object
      additionalProperties: false
      required: [version, api, node, kernel]
      properties:
        version: { type: string }
        commit:
          type: string
          description: 'Commit of the build, with "-dirty" if files were changed, or "unknown".'
        api: { type: string }
        node: { type: string, description: Version of Node.js }
        kernel: { type: string }
    Setting:
      type: object
      additionalProperties: false
      required: [name, value, source]
      properties:
        name: { type: string, description: 'The flag without its dashes' }
        value: { type: string }
        source: { type: string, enum: [flag, env, file, default, runtime] }
    Options:
      type: object
      additionalProperties: false
      required: [policyAuditMode]
      properties:
        policyAuditMode:
          {
            type: string,
            enum: [enable, disable],
            description: 'enable: log policy denials without enforcing them',
          }
    EndpointOptions:
      type: object
      additionalProperties: false
      required: [policyAuditMode]
      properties:
        policyAuditMode:
          type: string
          enum: [enable, disable, mixed]
          description: 'mixed: the endpoints of the container have different values'
    EndpointId:
      type: integer
      minimum: 1
      maximum: 65535
    EndpointState:
      type: string
      enum: [restoring, creating, waiting-for-identity, ready, disconnecting]
    IdentityRef:
      type: object
      additionalProperties: false
      required: [id, labels]
      properties:
        id: { type: integer }
        labels: { type: array, items: { type: string }, description: 'source:key=value, sorted' }
    EndpointPolicy:
      type: object
      additionalProperties: false
      required: [ingress, egress, revision, audit]
      properties:
        ingress: { type: boolean, description: Policy is enforced for incoming traffic }
        egress: { type: boolean, description: Policy is enforced for outgoing traffic }
        revision: { type: integer, description: The enforced policy revision }
        audit: { type: boolean, description: 'Audit mode: policy denials are logged but not enforced' }
    Endpoint:
      type: object
      additionalProperties: false
      required:
        [
          id,
          network,
          containerId,
          containerName,
          endpointId,
          ipv4,
          ipv6,
          mac,
          identity,
          state,
          policy,
          interface,
        ]
      properties:
        id: { type: integer, description: 'Small number, stable over agent restarts' }
        network: { type: string, description: Name of the network }
        runtime: { type: string, description: 'Its owner, such as docker' }
        containerId: { type: string, description: Empty until it is known }
        containerName: { type: string, description: Empty until it is known }
        endpointId: { type: string, description: "Docker's endpoint id" }
        ipv4: { type: string, description: Empty if it has none }
        ipv6: { type: string, description: Empty if it has none }
        mac: { type: string }
        identity: { $ref: '#/components/schemas/IdentityRef' }
        state: { $ref: '#/components/schemas/EndpointState' }
        policy: { $ref: '#/components/schemas/EndpointPolicy' }
        interface: { type: string, description: Host side of the veth pair }
        node: { type: string, description: 'Name of its host; only with scope=cluster' }
    BridgesChoice:
      type: object
      additionalProperties: false
      required: ['on']
      properties:
        'on': { type: boolean }
        node: { type: string, description: 'A host of the cluster. Default: this one' }
    BridgesPreview:
      type: object
      additionalProperties: false
      required: [node, state, containers, domainLists]
      properties:
        node: { type: string }
        state: { type: string, enum: ['on', 'off', no-docker, unknown] }
        obstacle: { type: string, description: Why the rules cannot be turned on there }
        containers: { type: array, items: { $ref: '#/components/schemas/BridgedContainer' } }
        domainLists: { type: array, items: { type: string }, description: The block lists that have domains }
    BridgedContainer:
      type: object
      additionalProperties: false
      required: [name, project, service, rules]
      properties:
        name: { type: string }
        project: { type: string, description: Empty if it has none }
        service: { type: string, description: Empty if it has none }
        rules:
          {
            type: array,
            items: { type: string },
            description: 'Its labels, the options of its networks, and the imported rules that select it',
          }
        mayReset:
          { type: boolean, description: Whether rules on domains or requests may reset its open connections }
        refusal: { type: string, description: Why it is cut off while the rules are on }
    Bridges:
      type: object
      additionalProperties: false
      required: ['on', containers, cutOff]
      properties:
        'on': { type: boolean }
        containers: { type: integer, description: The containers on bridges whose rules hold }
        cutOff: { type: array, items: { $ref: '#/components/schemas/CutOffContainer' } }
    CutOffContainer:
      type: object
      description: A container that has no network on a bridge, because weir cannot apply its rules
      additionalProperties: false
      required: [name, reason]
      properties:
        name: { type: string, description: 'Its name, or that of its device if Docker has no record of it' }
        reason: { type: string }
    CutRequest:
      type: object
      additionalProperties: false
      required: [containers]
      properties:
        containers:
          type: array
          description: Names, or IDs of at least 12 digits
          minItems: 1
          items: { type: string }
        undo: { type: boolean }
    CutResult:
      type: object
      additionalProperties: false
      required: [revision, names, problems, notes]
      properties:
        revision: { type: integer }
        names:
          type: array
          description: The containers that are confirmed to be cut off, or whose cut was removed
          items: { type: string }
        problems: { type: array, items: { type: string }, description: Why the change is incomplete }
        notes: { type: array, items: { type: string } }
    ContainerList:
      type: object
      additionalProperties: false
      required: [containers, cuts, unavailable]
      properties:
        containers: { type: array, items: { $ref: '#/components/schemas/ListedContainer' } }
        cuts:
          type: array
          description: The names that `weir cut` has a rule for, also if no container runs under them
          items: { type: string }
        unavailable:
          type: array
          description: Hosts whose agent or Docker did not answer. Containers of these are missing.
          items: { $ref: '#/components/schemas/UnavailableHost' }
    ListedContainer:
      type: object
      additionalProperties: false
      required: [id, name, node, project, service, networks, isOnWeir, bypasses, ingress, egress, ports]
      properties:
        id: { type: string }
        name: { type: string }
        node: { type: string, description: Name of its host }
        project: { type: string, description: Empty if it has none }
        service: { type: string, description: Empty if it has none }
        networks: { type: array, items: { type: string }, description: Its networks of all drivers }
        isOnWeir: { type: boolean, description: Whether rules apply to an interface of its own }
        series:
          { type: string, description: 'If its name differs in each run, the name by which rules know it' }
        isOnBridge: { type: boolean, description: Present if rules apply to it on one of Docker's bridges }
        startedAt: { type: string, description: 'With `isOnWeir`: the time of its last start, if known' }
        cutOff: { type: string, description: Why weir keeps it off its bridges }
        advice:
          type: array
          description: 'What has no effect for it, each with the remedy, and what `weir protect --auto` waits for'
          items: { type: string }
        networkOf: { type: string, description: The container whose network namespace it uses }
        bypasses:
          type: array
          description: Why rules would not hold for it, whether or not it has any
          items: { $ref: '#/components/schemas/Bypass' }
        ingress: { $ref: '#/components/schemas/ContainerDirection' }
        egress: { $ref: '#/components/schemas/ContainerDirection' }
        ports: { type: array, items: { $ref: '#/components/schemas/ContainerPort' } }
    Bypass:
      type: object
      additionalProperties: false
      required: [kind, message]
      properties:
        kind:
          type: string
          enum: [other-network, host-network, guest, audit, policy-mode, privileged, net-admin, unknown]
        message: { type: string, description: 'A short phrase, such as "also on bridge"' }
        remedy: { type: string, description: What the user can do about it }
    ContainerDirection:
      type: object
      additionalProperties: false
      required: [state, denials]
      properties:
        state:
          type: string
          description: '`open`: weir denies nothing, unless it has `hasDenyRules`. `bypassable`: the rules apply, but the container could get around them. `shared`: see the container in `networkOf`. `none`: it has no network.'
          enum: [open, learning, trial, restricted, bypassable, cut, shared, none, unknown]
        hasDenyRules:
          { type: boolean, description: 'Present if it is open, except for what deny rules of the user name' }
        allowsAll:
          { type: boolean, description: 'Present if it has default deny, but rules allow everything' }
        denials:
          type: integer
          description: Denied packets and requests of the last hour. The replicas of a service count together.
    ContainerPort:
      type: object
      additionalProperties: false
      required: [address, hostPort, port, protocol, openTo, except]
      properties:
        address: { type: string, description: '0.0.0.0 and :: mean all addresses of the host' }
        hostPort: { type: integer, description: The port at that address }
        port: { type: integer, description: The port of the container }
        protocol: { type: string, enum: [TCP, UDP, SCTP] }
        openTo:
          type: array
          description: '`all`, or CIDRs, @SETs, `remote-node`, `host` and `containers`; empty if no client reaches it'
          items: { type: string }
        except: { type: array, items: { type: string }, description: Ranges within `openTo` that are denied }
    ClusterEndpoints:
      type: object
      additionalProperties: false
      required: [endpoints, unavailable]
      properties:
        endpoints: { type: array, items: { $ref: '#/components/schemas/Endpoint' } }
        unavailable:
          type: array
          description: Hosts that did not answer. Their endpoints are missing.
          items: { $ref: '#/components/schemas/UnavailableHost' }
    History:
      type: object
      additionalProperties: false
      required: [edges, hosts, unavailable]
      properties:
        edges: { type: array, items: { $ref: '#/components/schemas/Edge' } }
        hosts:
          type: array
          description: >-
            The time that the totals of each host cover. Totals are kept for periods, so it can begin a little before the
            time that was asked for.
          items: { $ref: '#/components/schemas/ObservedTime' }
        unavailable:
          type: array
          description: Hosts that did not answer
          items: { $ref: '#/components/schemas/UnavailableHost' }
    Activity:
      type: object
      additionalProperties: false
      required: [edges, stepSeconds, points, hosts, unavailable]
      properties:
        edges:
          type: array
          description: The edges of which the service or container is the client or the server
          items: { $ref: '#/components/schemas/Edge' }
        stepSeconds: { type: integer, description: The time that each point covers }
        points:
          type: array
          description: >-
            At most 60 steps until now, the oldest first. They add up to the totals of the edges, so they can begin a
            little before the time that was asked for.
          items: { $ref: '#/components/schemas/ActivityPoint' }
        hosts:
          type: array
          description: The time that the totals of each host cover
          items: { $ref: '#/components/schemas/ObservedTime' }
        unavailable:
          type: array
          description: Hosts that did not answer
          items: { $ref: '#/components/schemas/UnavailableHost' }
    ActivityPoint:
      type: object
      additionalProperties: false
      required: [start, sentBytes, receivedBytes, connections, denials]
      properties:
        start: { type: string, description: RFC 3339 in UTC }
        sentBytes: { type: integer, description: 'From the service or container, as client or as server' }
        receivedBytes: { type: integer, description: To the service or container }
        connections: { type: integer, description: New ones that the server has answered }
        denials: { type: integer, description: 'Denied packets, DNS queries and requests' }
    Edge:
      type: object
      description: The traffic from a client to one port of a server, with one verdict. What two hosts report counts once.
      additionalProperties: false
      required:
        [
          client,
          server,
          protocol,
          verdict,
          lastSeen,
          connections,
          refused,
          unanswered,
          drops,
          sentBytes,
          receivedBytes,
          requests,
          errors,
        ]
      properties:
        client: { $ref: '#/components/schemas/EdgeEnd' }
        server: { $ref: '#/components/schemas/EdgeEnd' }
        isShared:
          {
            type: boolean,
            description: 'Present if its bytes are an estimate, because other domains had the same address',
          }
        protocol: { type: string, description: As in a flow }
        port: { type: integer, description: 'Absent without ports, and for further edges that had no room' }
        verdict: { type: string, enum: [allowed, audited, denied] }
        firstSeen:
          type: string
          description: 'Only in an Activity: the start of the oldest period of the whole history that has the edge; RFC 3339'
        lastSeen: { type: string, description: RFC 3339 in UTC }
        connections: { type: integer, description: New ones that the server has answered }
        refused: { type: integer, description: New ones that it has refused }
        unanswered: { type: integer, description: New ones without any answer }
        drops: { type: integer, description: Dropped packets and refused DNS queries }
        sentBytes: { type: integer, description: 'From client to server, with headers' }
        receivedBytes: { type: integer, description: From server to client }
        requests: { type: integer, description: Only where rules on requests apply }
        errors: { type: integer, description: 'Requests with a status from 500, or an error code of Kafka' }
        meanLatencyMs: { type: number, description: Until the answer began; absent without answers }
        maxLatencyMs: { type: number }
        patterns:
          type: array
          items: { type: string }
          description: 'Up to 20 patterns of the requests that have passed, such as GET /users/[0-9]+'
        flows:
          type: array
          items: { $ref: '#/components/schemas/Flow' }
          description: Unless it is allowed, the newest flow for each reason and kind of request; at most 12
    EdgeEnd:
      type: object
      additionalProperties: false
      required: [kind, name]
      properties:
        kind: { type: string, enum: [service, container, host, outside] }
        name:
          type: string
          description: 'Outside: a DNS name, an address, `world` for all clients, or `other` for ends that had no room'
        project: { type: string, description: Compose project or Swarm stack of a service }
        cluster:
          {
            type: string,
            description: 'The other cluster that has the container; absent for those of this one',
          }
    OpenConnections:
      type: object
      additionalProperties: false
      required: [hosts, unavailable]
      properties:
        hosts: { type: array, items: { $ref: '#/components/schemas/HostConnections' } }
        unavailable:
          type: array
          description: Hosts that did not answer
          items: { $ref: '#/components/schemas/UnavailableHost' }
    HostConnections:
      type: object
      additionalProperties: false
      required: [node, connections]
      properties:
        node: { type: string }
        connections:
          type: array
          description: At most 5,000. All outside clients count as one.
          items: { $ref: '#/components/schemas/OpenConnection' }
    OpenConnection:
      type: object
      additionalProperties: false
      required: [source, destination, protocol, port]
      properties:
        source: { $ref: '#/components/schemas/OpenEnd' }
        destination: { $ref: '#/components/schemas/OpenEnd' }
        protocol: { type: string }
        port: { type: integer }
    OpenEnd:
      type: object
      additionalProperties: false
      required: [ip, labels]
      properties:
        ip: { type: string }
        labels:
          type: array
          description: The reserved label of a host or the world; empty for a container of this cluster
          items: { type: string }
        containerName: { type: string, description: Only for a container of another cluster }
        cluster:
          {
            type: string,
            description: 'The other cluster that has the container; absent for those of this one',
          }
    UnavailableHost:
      type: object
      additionalProperties: false
      required: [node, reason]
      properties:
        node: { type: string }
        reason: { type: string }
    Identity:
      type: object
      additionalProperties: false
      required: [id, labels, endpoints]
      properties:
        id: { type: integer }
        labels: { type: array, items: { type: string } }
        endpoints: { type: integer, description: Number of endpoints on this host with this identity }
        nodes:
          { type: array, items: { type: string }, description: 'In a cluster, the hosts of its containers' }
        cluster:
          {
            type: string,
            description: 'The other cluster that has its containers; absent for those of this one',
          }
    Rule:
      type: object
      description: A policy rule as docs/reference/policy.md describes it
      additionalProperties: true
    Policy:
      type: object
      additionalProperties: false
      required: [revision, rules]
      properties:
        revision: { type: integer }
        rules: { type: array, items: { $ref: '#/components/schemas/Rule' } }
    PolicyHistory:
      type: object
      additionalProperties: false
      required: [revision, revisions, isComplete]
      properties:
        revision: { type: integer, description: The revision in force on this host }
        revisions: { type: array, items: { $ref: '#/components/schemas/PolicyHistoryEntry' } }
        isComplete: { type: boolean, description: False if etcd does not answer }
    PolicyHistoryEntry:
      type: object
      additionalProperties: false
      required: [revision, time, rules]
      properties:
        revision: { type: integer }
        time:
          {
            type: string,
            description: RFC 3339; without an origin it is the time when a host first saw the revision,
          }
        rules: { type: integer, description: The number of its rules }
        origin: { $ref: '#/components/schemas/PolicyOrigin' }
        summary: { $ref: '#/components/schemas/ChangeSummary' }
    PolicyOrigin:
      type: object
      additionalProperties: false
      required: [host, event]
      properties:
        host: { type: string }
        event: { type: string, description: The event of the audit log }
        user: { type: string }
        restored: { type: integer, description: The revision that a revert went back to }
    ChangeSummary:
      type: object
      additionalProperties: false
      required: [first, more]
      properties:
        first: { type: array, items: { $ref: '#/components/schemas/ChangedRule' } }
        more: { type: integer, description: The number of further changes }
    ChangedRule:
      type: object
      additionalProperties: false
      required: [change, name]
      properties:
        change: { type: string, enum: [added, replaced, removed] }
        name: { type: string, description: The labels of the rules or else their selector }
    RuleChange:
      type: object
      additionalProperties: false
      required: [change, name, added, removed]
      properties:
        change: { type: string, enum: [added, replaced, removed] }
        name: { type: string, description: The labels of the rules or else their selector }
        added: { type: array, items: { type: string }, description: New lines }
        removed: { type: array, items: { type: string }, description: Former lines }
    PolicyRevision:
      type: object
      additionalProperties: false
      required: [entry, changes, rules]
      properties:
        entry: { $ref: '#/components/schemas/PolicyHistoryEntry' }
        previous: { type: integer, description: The revision that it is compared with; else an empty policy }
        changes: { type: array, items: { $ref: '#/components/schemas/RuleChange' } }
        rules: { type: array, items: { $ref: '#/components/schemas/Rule' } }
    PolicyRevert:
      type: object
      additionalProperties: false
      required: [revision, restored, changes]
      properties:
        revision: { type: integer }
        restored: { type: integer, description: The revision that the rules are from }
        changes: { type: array, items: { $ref: '#/components/schemas/RuleChange' } }
        behind: { $ref: '#/components/schemas/HostsBehind' }
    PolicySource:
      type: object
      additionalProperties: false
      required: [name, text]
      properties:
        name: { type: string, minLength: 1, maxLength: 4096, description: Name of the file in error messages }
        text: { type: string, description: Content of the file }
    ImportRequest:
      type: object
      additionalProperties: false
      required: [files]
      properties:
        files:
          { type: array, minItems: 1, maxItems: 10000, items: { $ref: '#/components/schemas/PolicySource' } }
        replaceAll: { type: boolean, description: Replace all existing rules }
    Revision:
      type: object
      additionalProperties: false
      required: [revision, count]
      properties:
        revision: { type: integer }
        count: { type: integer, description: Deleted rules }
        behind: { $ref: '#/components/schemas/HostsBehind' }
    HostsBehind:
      description: Hosts that run, but have not confirmed the revision in time. Missing if there are none.
      type: array
      items: { type: string }
    Import:
      type: object
      additionalProperties: false
      required: [revision, count, rules]
      properties:
        revision: { type: integer }
        count: { type: integer, description: Rules in the files }
        behind: { $ref: '#/components/schemas/HostsBehind' }
        rules: { type: array, items: { $ref: '#/components/schemas/RuleReport' } }
    PendingChange:
      type: object
      additionalProperties: false
      required: [revision, previous, seconds]
      properties:
        revision: { type: integer }
        previous: { type: integer, description: The revision whose rules a rollback restores }
        seconds: { type: integer, description: Time until the rollback }
    FirewallModeSetting:
      type: object
      additionalProperties: false
      required: [mode]
      properties:
        mode: { type: string, enum: [enforce, audit, 'off'] }
        warnings:
          { type: array, items: { type: string }, description: In a response if the mode is not saved yet }
    FirewallEntries:
      type: object
      additionalProperties: false
      required: [entries]
      properties:
        entries: { type: string, description: A list in the syntax of weir.ingress }
    FirewallPort:
      type: object
      additionalProperties: false
      required: [port, protocol, addresses, kind, owner, openTo, except]
      properties:
        port: { type: integer }
        protocol: { type: string, enum: [TCP, UDP, SCTP] }
        addresses:
          { type: array, items: { type: string }, description: '0.0.0.0 and :: stand for all of a family' }
        kind:
          type: string
          enum: [process, host-network, published, service, docker, kernel]
          description: With published and service, the policy of the containers applies too
        owner: { type: string, description: 'Name of the process, container or service' }
        pid: { type: integer }
        openTo:
          type: array
          items: { type: string }
          description: Empty if the port is closed; only host on loopback; dhcp for the replies to a DHCP client; mdns for mDNS's multicasts
        except: { type: array, items: { type: string }, description: Peers that a deny rule excludes }
        node:
          {
            type: string,
            description: 'Another host that holds the floating address, and whose firewall decides',
          }
        openToIfEnforced: { type: array, items: { type: string }, description: In the modes audit and off }
    FirewallStatus:
      type: object
      additionalProperties: false
      required: [mode, hasRules, ports, notes]
      properties:
        mode: { type: string, enum: [enforce, audit, 'off'] }
        hasRules: { type: boolean, description: Whether a rule selects this host }
        pending: { $ref: '#/components/schemas/PendingChange' }
        ports: { type: array, items: { $ref: '#/components/schemas/FirewallPort' } }
        notes:
          {
            type: array,
            items: { type: string },
            description: 'Other firewalls, and ports that may be missing',
          }
    SshPort:
      type: object
      additionalProperties: false
      required: [port, openTo, except]
      properties:
        port: { type: integer }
        openTo: { type: array, items: { type: string } }
        except: { type: array, items: { type: string } }
    FirewallChange:
      type: object
      additionalProperties: false
      required: [revision, mode, hasRules, changed, ssh, warnings]
      properties:
        revision: { type: integer }
        behind: { $ref: '#/components/schemas/HostsBehind' }
        mode: { type: string, enum: [enforce, audit, 'off'] }
        hasRules: { type: boolean }
        changed:
          type: array
          items: { $ref: '#/components/schemas/FirewallPort' }
          description: Ports that are open to other peers than before, as if the rules were enforced
        ssh:
          type: array
          items: { $ref: '#/components/schemas/SshPort' }
          description: The ports of SSH servers, as if the rules were enforced
        warnings: { type: array, items: { type: string } }
    RuleReport:
      type: object
      description: What a rule selects on this host, with warnings about likely mistakes
      additionalProperties: false
      required: [rule, labels, selector, endpoints, identities, warnings]
      properties:
        rule: { type: integer, description: 'Position in the policy after the import, starting at 1' }
        labels: { type: array, items: { type: string }, description: Labels of the rule }
        selector: { type: string, description: 'The selector in short form, such as app=web' }
        endpoints: { type: integer, description: Number of selected endpoints }
        identities: { type: integer, description: Number of identities of these endpoints }
        hosts:
          {
            type: array,
            items: { type: string },
            description: 'For a nodeSelector: the selected running hosts',
          }
        warnings: { type: array, items: { $ref: '#/components/schemas/RuleWarning' } }
    RuleWarning:
      type: object
      description: A likely mistake. Importing the rule `fix` as well resolves it.
      additionalProperties: false
      required: [kind, message]
      properties:
        kind:
          type: string
          enum:
            [
              selects-nothing,
              unknown-network,
              unknown-cluster,
              unknown-label,
              no-name-resolution,
              container-addresses,
              other-hosts,
              ssh-open,
              authentication,
              requests,
            ]
        message: { type: string }
        fix: { $ref: '#/components/schemas/Rule' }
    Validation:
      type: object
      additionalProperties: false
      required: [valid, count, rules]
      properties:
        valid: { type: boolean }
        count: { type: integer, description: Rules in the files }
        rules: { type: array, items: { $ref: '#/components/schemas/RuleReport' } }
    PolicyPreview:
      type: object
      additionalProperties: false
      required: [revision, count, rules, added, removed, changes, moreChanges, connections, moreConnections]
      properties:
        revision: { type: integer, description: The current revision; it does not change }
        count: { type: integer, description: Rules in the files }
        rules: { type: array, items: { $ref: '#/components/schemas/RuleReport' } }
        added: { type: integer, description: Number of rules that the import would add }
        removed: { type: integer, description: Number of rules that the import would remove }
        changes: { type: array, items: { $ref: '#/components/schemas/VerdictChange' } }
        moreChanges: { type: integer, description: Number of further changes that are not listed }
        connections: { type: array, items: { $ref: '#/components/schemas/ConnectionChange' } }
        moreConnections: { type: integer, description: Number of further connections that are not listed }
        requestChanges: { type: array, items: { $ref: '#/components/schemas/RequestChange' } }
        moreRequestChanges: { type: integer, description: Number of further changes that are not listed }
        resets: { type: array, items: { $ref: '#/components/schemas/ConnectionReset' } }
        moreResets: { type: integer, description: Number of further connections that are not listed }
    RequestChange:
      type: object
      description: Allowed connections whose rules on requests would change
      additionalProperties: false
      required: [source, destination, ports, change, ruleLabels]
      properties:
        source: { $ref: '#/components/schemas/PreviewPeer' }
        destination: { $ref: '#/components/schemas/PreviewPeer' }
        ports: { type: string, description: 'TCP ports: any, one port, or first-last' }
        change: { type: string, enum: [added, changed, removed] }
        ruleLabels: { type: array, items: { type: string }, description: Labels of the old and the new rules }
    ConnectionReset:
      type: object
      description: A live connection that would be reset, because it gets rules on requests
      additionalProperties: false
      required: [source, destination, ruleLabels]
      properties:
        source: { $ref: '#/components/schemas/FlowPeer' }
        destination: { $ref: '#/components/schemas/FlowPeer' }
        ruleLabels: { type: array, items: { type: string }, description: Labels of the old and the new rules }
    ChangedVerdict:
      type: string
      enum: [allowed, denied]
    VerdictChange:
      type: object
      description: New connections whose verdict would change
      additionalProperties: false
      required: [source, destination, protocol, except, ports, after]
      properties:
        source: { $ref: '#/components/schemas/PreviewPeer' }
        destination: { $ref: '#/components/schemas/PreviewPeer' }
        protocol: { type: string, description: 'TCP, UDP, SCTP, ICMPv4, ICMPv6, a number, or any' }
        except: { type: array, items: { type: string }, description: 'Protocols that are excluded from any' }
        ports: { type: string, description: 'any, one port or message type, or first-last' }
        after: { $ref: '#/components/schemas/ChangedVerdict' }
        ruleLabels:
          type: array
          items: { type: string }
          description: Labels of the rules that match, in the old policy and in the new one
    PreviewPeer:
      type: object
      description: Containers with the same labels, the host, the world, a CIDR, or DNS names
      additionalProperties: false
      required: [identity, labels, containers]
      properties:
        identity: { type: integer, description: 0 for a CIDR or DNS names }
        labels: { type: array, items: { type: string } }
        containers:
          {
            type: array,
            items: { type: string },
            description: Container names; empty for peers outside of this host,
          }
    ConnectionChange:
      type: object
      description: A live connection whose verdict would change
      additionalProperties: false
      required: [protocol, source, destination, before, after]
      properties:
        protocol: { type: string }
        source: { $ref: '#/components/schemas/FlowPeer' }
        destination: { $ref: '#/components/schemas/FlowPeer' }
        before: { $ref: '#/components/schemas/ChangedVerdict' }
        after: { $ref: '#/components/schemas/ChangedVerdict' }
        ruleLabels:
          type: array
          items: { type: string }
          description: Labels of the rules that match, in the old policy and in the new one
    TraceParty:
      type: object
      description: Exactly one of these properties
      additionalProperties: false
      properties:
        labels:
          { type: array, minItems: 1, maxItems: 64, items: { type: string, minLength: 1, maxLength: 512 } }
        endpoint:
          {
            type: string,
            minLength: 1,
            maxLength: 256,
            description: 'As in /v1/endpoints/{id}; for a destination also service:NAME',
          }
        identity: { type: integer, minimum: 1, maximum: 4294967295 }
        address:
          { type: string, minLength: 1, maxLength: 64, description: 'An address, or an external prefix' }
    TracePort:
      type: object
      additionalProperties: false
      required: [port, protocol]
      properties:
        port: { type: integer, minimum: 0, maximum: 65535 }
        protocol: { type: string, enum: [TCP, UDP, SCTP, ICMP, ICMPv6, ANY] }
    TraceRequest:
      type: object
      additionalProperties: false
      required: [source, destination]
      properties:
        source: { $ref: '#/components/schemas/TraceParty' }
        destination: { $ref: '#/components/schemas/TraceParty' }
        dports: { type: array, maxItems: 64, items: { $ref: '#/components/schemas/TracePort' } }
        request: { $ref: '#/components/schemas/TracedRequest' }
    TracedRequest:
      type: object
      description: An HTTP request, a Kafka request or a TLS handshake on the TCP ports of a trace
      additionalProperties: false
      properties:
        method: { type: string, maxLength: 8192, description: 'Default: GET', x-checks: { minLength: 0 } }
        path:
          {
            type: string,
            maxLength: 8192,
            description: 'With the query. Default: /',
            x-checks: { minLength: 0 },
          }
        host: { type: string, maxLength: 8192, x-checks: { minLength: 0 } }
        headers:
          { type: array, maxItems: 64, items: { type: string, maxLength: 8192 }, description: 'Name: value' }
        operations:
          { type: string, maxLength: 8192, description: 'What the body does, as in an entry: "push main"' }
        serverName:
          {
            type: string,
            maxLength: 8192,
            description: Empty for a handshake without a name,
            x-checks: { minLength: 0 },
          }
        kafkaApiKey:
          {
            type: string,
            maxLength: 8192,
            description: 'A name such as produce, or a number',
            x-checks: { minLength: 0 },
          }
        kafkaApiVersion: { type: integer, minimum: 0, maximum: 32767, description: 'Default: 0' }
        kafkaClientId: { type: string, maxLength: 8192, x-checks: { minLength: 0 } }
        kafkaTopics: { type: array, maxItems: 64, items: { type: string, maxLength: 8192 } }
    DirectionVerdict:
      type: string
      description: 'audited: denied by policy, but allowed because of audit mode'
      enum: [allowed, denied, audited, none]
    TraceMatch:
      type: object
      description: A rule that matched
      additionalProperties: false
      required: [direction, rule, labels, verdict]
      properties:
        direction: { type: string, enum: [ingress, egress] }
        rule:
          {
            type: integer,
            description: 'Position in the rule list, starting at 1; 0 is the default isolation',
          }
        labels: { type: array, items: { type: string }, description: Labels of the rule }
        verdict: { type: string, enum: [allow, deny] }
        node: { type: string, description: 'In a cluster, the host whose rule list this is' }
    TraceEnd:
      type: object
      description: The container for which a side was evaluated
      additionalProperties: false
      required: [containerName]
      properties:
        containerName: { type: string }
        node: { type: string, description: 'In a cluster, its host, which gave the verdict of this side' }
        cluster:
          { type: string, description: 'Only for a container of another cluster, whose host was not asked' }
    TraceRequestRule:
      type: object
      description: A clause of the rules on requests. A request passes a side if a clause of each layer matches.
      additionalProperties: false
      required: [direction, port, kind, layer, rule, match]
      properties:
        direction: { type: string, enum: [ingress, egress] }
        port: { type: integer }
        kind: { type: string, enum: [http, kafka, tls] }
        layer:
          { type: integer, description: 'Imported rules and each kind of label are layers, counted from 0' }
        rule: { type: integer, description: 'Position in the rule list, starting at 1' }
        match: { type: string, description: The clause as JSON }
    TraceFirewall:
      type: object
      description: The verdict of the host firewall, if the connection goes to a port of a host that rules select
      additionalProperties: false
      required: [verdict, node]
      properties:
        verdict: { $ref: '#/components/schemas/DirectionVerdict' }
        node: { type: string, description: Name of the host }
    TraceResult:
      type: object
      additionalProperties: false
      required: [verdict, ingress, egress, matched, reason]
      properties:
        verdict:
          {
            type: string,
            enum: [allowed, denied, audited, redirected],
            description: 'audited: denied by policy, but allowed because of audit mode',
          }
        ingress: { $ref: '#/components/schemas/DirectionVerdict' }
        egress: { $ref: '#/components/schemas/DirectionVerdict' }
        matched: { type: array, items: { $ref: '#/components/schemas/TraceMatch' } }
        requestRules: { type: array, items: { $ref: '#/components/schemas/TraceRequestRule' } }
        reason: { type: string }
        networks:
          {
            type: array,
            items: { $ref: '#/components/schemas/NetworkVerdict' },
            description: 'The verdict in each network, if the destination is on several',
          }
        firewall: { $ref: '#/components/schemas/TraceFirewall' }
        otherCluster:
          type: object
          description: Set if one end is in another cluster. That decides on its side too; the path is encrypted.
          additionalProperties: false
          required: [name, direction]
          properties:
            name: { type: string }
            direction: { type: string, enum: [ingress, egress] }
        source: { $ref: '#/components/schemas/TraceEnd' }
        destination: { $ref: '#/components/schemas/TraceEnd' }
        pairs:
          type: integer
          description: Number of different pairs of containers that fit, if several do. The result is the strictest.
        lines: { type: array, items: { type: string }, description: The evaluation steps as text }
        advice:
          type: array
          items: { type: string }
          description: For each side that denies the connection, a sentence with the label entry that would allow it, if one would
        alsoOpens:
          type: array
          items: { type: string }
          description: What the entries of the advice allow besides the traced connection
    NetworkVerdict:
      type: object
      additionalProperties: false
      required: [network, verdict, reason]
      properties:
        network: { type: string }
        verdict: { type: string, enum: [allowed, denied, audited, redirected] }
        reason: { type: string }
    Wait:
      type: object
      additionalProperties: false
      required: [revision, reached, missing]
      properties:
        revision: { type: integer, description: 'of this host' }
        reached: { type: boolean }
        missing:
          type: array
          description: names of the hosts that have not confirmed the requested revision
          items: { type: string }
        unreachable:
          type: array
          description: in a cluster, those of them that are unreachable
          items: { type: string }
    Network:
      type: object
      additionalProperties: false
      required: [id, name, subnets, gateways, isolation, internal, mtu, endpoints, ignoredOptions]
      properties:
        id: { type: string, description: "Docker's network id, or weir's own" }
        name: { type: string }
        runtime: { type: string, description: 'Its owner, such as docker or weir' }
        subnets: { type: array, items: { type: string } }
        gateways: { type: array, items: { type: string } }
        isolation:
          type: string
          enum: [network, none, container]
          description: 'container: containers of the network reach each other only if policy allows it (enable_icc=false)'
        span:
          type: string
          enum: [host, cluster, mesh]
          description: 'Where its containers are reachable'
        internal: { type: boolean }
        mtu: { type: integer }
        endpoints: { type: integer }
        ignoredOptions:
          type: array
          items: { type: string }
          description: 'Options of docker network create that have no effect, as name=value'
    NetworkSpec:
      type: object
      additionalProperties: false
      required: [name]
      properties:
        name: { type: string, x-checks: { maxLength: 256 } }
        subnets:
          {
            type: array,
            items: { type: string },
            description: 'At most one of each family. Default: free ones',
            x-checks: { maxItems: 64, items: { maxLength: 256 } },
          }
        gateways:
          {
            type: array,
            items: { type: string },
            description: Each belongs to the subnet that contains it,
            x-checks: { maxItems: 64, items: { maxLength: 256 } },
          }
        ipRanges:
          {
            type: array,
            items: { type: string },
            description: Parts of the subnets for containers,
            x-checks: { maxItems: 64, items: { maxLength: 256 } },
          }
        ipv6: { type: boolean }
        internal: { type: boolean }
        options:
          type: object
          additionalProperties: { type: string }
          description: 'Network options, such as weir.span'
    CniInstallRequest:
      type: object
      additionalProperties: false
      properties:
        networks:
          { type: array, items: { type: string }, x-checks: { maxItems: 256, items: { maxLength: 256 } } }
        default: { type: boolean, description: Makes the first network the default }
        cniVersion: { type: string, enum: ['0.3.0', '0.3.1', '0.4.0', '1.0.0', '1.1.0'] }
        binDir: { type: string, x-checks: { maxLength: 1024 } }
        netavarkDir: { type: string, x-checks: { maxLength: 1024 } }
        confDir: { type: string, x-checks: { maxLength: 1024 } }
    CniFile:
      type: object
      additionalProperties: false
      required: [path, change]
      properties:
        path: { type: string }
        change: { type: string, enum: [written, none, kept], description: 'kept: the user has edited it' }
        from: { type: string, description: 'Its former path, if it was renamed' }
    CniInstallation:
      type: object
      additionalProperties: false
      required: [files]
      properties:
        files: { type: array, items: { $ref: '#/components/schemas/CniFile' } }
        default:
          type: object
          description: The first configuration of the folder, which ctr --cni uses
          additionalProperties: false
          required: [path, network]
          properties:
            path: { type: string }
            network: { type: string, description: Empty if the file cannot be read }
    KubernetesState:
      type: object
      additionalProperties: false
      required: [role, isRestarting]
      properties:
        role: { type: string, enum: [none, node, services] }
        nodeName: { type: string }
        isRestarting: { type: boolean, description: Whether a change waits for the agent's restart }
    KubernetesNodeState:
      type: object
      additionalProperties: false
      properties:
        binDir: { type: string, description: 'Where the runtime looks for CNI plugins, if it tells' }
        obstacle: { type: string, description: Why new pods cannot start with weir }
        policyRevision:
          { type: integer, description: 'The newest on this host, also in a member of etcd without a quorum' }
        cluster: { $ref: '#/components/schemas/KubernetesNodeCluster' }
    KubernetesNodeCluster:
      type: object
      description: A cluster that weir manages, as this host knows it without etcd
      additionalProperties: false
      required: [id, host, hosts, voters]
      properties:
        id: { type: string, description: The same on all its hosts. A recovery changes it }
        host: { type: string, description: Name of this host }
        hosts: { type: array, items: { type: string }, description: Names of all its hosts }
        voters:
          { type: array, items: { type: string }, description: Names of the hosts with a member of etcd }
    KubernetesManifest:
      type: object
      additionalProperties: false
      required: [yaml]
      properties:
        yaml: { type: string, description: For kubectl apply }
    KubernetesInstallRequest:
      type: object
      additionalProperties: false
      properties:
        kubeconfig:
          {
            type: string,
            description: "A path on the agent's host, in place of server, ca and token",
            x-checks: { maxLength: 1024 },
          }
        server: { type: string, x-checks: { maxLength: 32768 } }
        ca: { type: string, description: PEM, x-checks: { maxLength: 32768 } }
        token: { type: string, x-checks: { maxLength: 32768 } }
        tokenFile:
          {
            type: string,
            description: "A path on the agent's host at which token is renewed",
            x-checks: { maxLength: 1024 },
          }
        servicesOnly: { type: boolean }
        nodeName: { type: string, x-checks: { maxLength: 253 } }
        subnets: { type: array, items: { type: string }, x-checks: { maxItems: 2, items: { maxLength: 64 } } }
        binDir: { type: string, x-checks: { maxLength: 1024 } }
        confDir: { type: string, x-checks: { maxLength: 1024 } }
    KubernetesInstallation:
      type: object
      additionalProperties: false
      required: [server, hasOwnToken, subnets, files, warnings]
      properties:
        server: { type: string }
        nodeName: { type: string }
        hasOwnToken:
          {
            type: boolean,
            description: Whether the credentials were exchanged for the token of weir's account,
          }
        subnets: { type: array, items: { type: string } }
        files: { type: array, items: { $ref: '#/components/schemas/CniFile' } }
        warnings: { type: array, items: { type: string } }
    KubernetesRemoval:
      type: object
      additionalProperties: false
      required: [role, removed]
      properties:
        role: { type: string, enum: [none, node, services], description: The former one }
        removed: { type: array, items: { type: string }, description: One line for each file }
    Pool:
      type: object
      additionalProperties: false
      required: [id, cidr, range, gateway, networks, capacity, allocated, resting]
      properties:
        id: { type: string }
        cidr: { type: string }
        range: { type: string, description: 'The range from which addresses are allocated' }
        gateway: { type: string, description: Empty if it has none }
        networks: { type: array, items: { type: string } }
        capacity: { type: integer, description: Number of usable addresses }
        allocated: { type: integer }
        resting:
          {
            type: integer,
            description: 'Quarantined addresses: free, but reserved for the container that used them last',
          }
    Node:
      type: object
      additionalProperties: false
      required: [name, address, prefixes, state, version, revision, routing, local]
      properties:
        name: { type: string }
        address: { type: string, description: Empty if the host has no uplink }
        isTemporary: { type: boolean, description: Whether it has joined as temporary }
        labels:
          { type: array, description: 'Its setting node-labels, if it is known', items: { type: string } }
        prefixes: { type: array, description: Subnets of its networks, items: { type: string } }
        state:
          {
            type: string,
            enum: [ready, unreachable],
            description: Whether it answers probes and its agent runs,
          }
        version: { type: string, description: Version of its agent; empty if it is unreachable }
        revision:
          { type: integer, description: Revision of the policy that it enforces; 0 if it is not known }
        routing:
          { type: string, enum: [vxlan, native], description: How it gets packets of containers on this host }
        local: { type: boolean, description: Whether it is this host }
    ClusterHealth:
      type: object
      additionalProperties: false
      required: [healthy, hosts]
      properties:
        healthy: { type: boolean, description: Whether no host has a problem }
        hosts: { type: array, items: { $ref: '#/components/schemas/HostHealth' } }
    HostHealth:
      type: object
      additionalProperties: false
      required: [name, address, state, expectedMtu, ports, problems]
      properties:
        name: { type: string }
        address: { type: string }
        state:
          type: string
          enum: [reachable, unreachable, unknown]
          description: Whether it answers probes on the path of containers; unknown until it has been probed
        latencyMs: { type: number, description: Round-trip time of the last probe }
        pathMtu: { type: integer, description: 'Largest packet that passes, with the headers of the tunnel' }
        expectedMtu: { type: integer, description: Largest packet that this host sends to it }
        ports: { type: array, items: { $ref: '#/components/schemas/HostPort' } }
        problems: { type: array, items: { type: string }, description: What is wrong and how to fix it }
    HostPort:
      type: object
      additionalProperties: false
      required: [port, protocol, purpose, state]
      properties:
        port: { type: integer }
        protocol: { type: string, enum: [TCP, UDP] }
        purpose: { type: string, enum: [containers, agent, join, etcd] }
        state:
          type: string
          enum: [open, refused, blocked, unknown]
          description: A blocked port does not answer
    Address:
      type: object
      additionalProperties: false
      required: [cidr, identity, labels, containerName, endpoint]
      properties:
        cidr: { type: string }
        identity: { type: integer }
        labels: { type: array, items: { type: string } }
        containerName: { type: string, description: Empty if it is not a container on this host }
        endpoint: { type: integer, description: 0 if it is not an endpoint on this host }
        node: { type: string, description: 'In a cluster, the host of the container' }
        cluster:
          {
            type: string,
            description: 'The other cluster that has the container; absent for those of this one',
          }
    ObservedTime:
      type: object
      additionalProperties: false
      required: [node, reason]
      properties:
        node: { type: string }
        seconds:
          {
            type: integer,
            description: 'The last seconds are covered, but for the gaps; absent if that is unknown',
          }
        reason:
          type: string
          enum: [asked, started, expired, evicted, overload, unknown]
          description: >-
            What limits the time: the query, the start of the history, the days or the size that it may have.
        gaps: { type: array, items: { $ref: '#/components/schemas/Gap' }, description: The oldest first }
    Gap:
      type: object
      description: A time of which something may be missing
      additionalProperties: false
      required: [secondsAgo, seconds, reason]
      properties:
        secondsAgo: { type: integer, description: When it began }
        seconds: { type: integer }
        reason:
          type: string
          enum: [stopped, overload, lost]
          description: The agent did not run, it has missed events, or a file is damaged or could not be written
    Adoption:
      type: object
      additionalProperties: false
      required: [dockerSocket, driver, bridgeDefaults, projects, moves]
      properties:
        dockerSocket: { type: string, description: The socket of the dockerd that the agent serves }
        driver: { type: string, description: The name of weir's network driver there }
        bridgeDefaults:
          { type: array, items: { type: string }, description: The options with a default for bridges }
        projects: { type: array, items: { $ref: '#/components/schemas/AdoptedProject' } }
        moves: { type: array, items: { $ref: '#/components/schemas/PendingMove' } }
        rules: { type: array, items: { $ref: '#/components/schemas/WrittenRules' } }
    AdoptedProject:
      type: object
      additionalProperties: false
      required: [name, folder, command, networks, files]
      properties:
        name: { type: string }
        folder: { type: string }
        command: { type: string, description: The command that starts it in that folder }
        networks: { type: array, items: { type: string }, description: The networks that have moved for it }
        files:
          type: array
          description: Where weir has written the driver of each network
          items:
            type: object
            additionalProperties: false
            required: [path, key, network]
            properties:
              path: { type: string }
              key: { type: string, description: The network's key in the file }
              network: { type: string, description: Its name in Docker }
    PendingMove:
      type: object
      additionalProperties: false
      required: [id, title, journal]
      properties:
        id: { type: string }
        title: { type: string, description: The names of its projects }
        journal: { type: string, description: What `weir adopt` needs to take the move back }
    WrittenRules:
      type: object
      additionalProperties: false
      required: [project, folder, command, services]
      properties:
        project: { type: string }
        folder: { type: string }
        command: { type: string, description: The command that puts the rules into force in that folder }
        services:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [name, path, digest, labels]
            properties:
              name: { type: string }
              path: { type: string, description: The file with its rules }
              digest:
                { type: string, description: The SHA-256 of that file; empty if the labels have variables }
              labels: { type: object, additionalProperties: { type: string } }
    AdoptionChange:
      type: object
      additionalProperties: false
      properties:
        begin: { $ref: '#/components/schemas/PendingMove' }
        end: { type: string, description: The ID of a move that has ended }
        adopted: { type: array, items: { $ref: '#/components/schemas/AdoptedProject' } }
        undone:
          type: object
          description: The projects and networks that are back on the bridge
          additionalProperties: false
          required: [projects, networks]
          properties:
            projects: { type: array, items: { type: string } }
            networks: { type: array, items: { type: string } }
        rules: { $ref: '#/components/schemas/WrittenRules' }
    BridgeRules:
      type: object
      additionalProperties: false
      required: [bridge, chain, device, restricts]
      properties:
        bridge: { type: string }
        chain: { type: string }
        device: { type: string, description: 'The bridge as the rules name it, such as br-+' }
        restricts: { type: boolean, description: Whether a rule does more than to accept }
    PolicySuggestion:
      type: object
      additionalProperties: false
      required: [name, isService, ingress, egress, rule]
      properties:
        name: { type: string }
        isService: { type: boolean, description: Whether the name is that of a Compose or Swarm service }
        project: { type: string, description: Its Compose project or Swarm stack }
        ingress: { type: array, items: { type: string }, description: Entries for the label weir.ingress }
        egress: { type: array, items: { type: string }, description: Entries for the label weir.egress }
        notes:
          { type: array, items: { type: string }, description: Where it allows more or less than has worked }
        rule: { $ref: '#/components/schemas/Rule' }
    ResolvedName:
      type: object
      additionalProperties: false
      required: [name, address, expires]
      properties:
        name: { type: string }
        address: { type: string }
        expires: { type: string, format: date-time, description: Addresses in use stay longer }
        isIgnored:
          type: boolean
          description: Set if no name can allow the address, such as one of a host or a container
    Service:
      type: object
      description: One port of a service, or a published port of a container
      additionalProperties: false
      required:
        - id
        - name
        - protocol
        - frontend
        - backends
        - network
        - containerId
        - containerName
        - project
        - service
        - endpoint
        - origin
        - addresses
        - names
        - hostPorts
        - affinitySeconds
      properties:
        id: { type: integer, description: Stays the same while the port exists }
        name: { type: string, description: Empty for published ports of a container }
        protocol: { $ref: '#/components/schemas/ServiceProtocol' }
        frontend: { $ref: '#/components/schemas/ServiceFrontend' }
        backends: { type: array, items: { $ref: '#/components/schemas/ServiceBackend' } }
        network: { type: string }
        containerId: { type: string, description: Empty for services with a name }
        containerName: { type: string, description: Empty for services with a name }
        project: { type: string, description: Name of the Compose project; empty if there is none }
        service: { type: string, description: Name of the Compose service; empty if there is none }
        endpoint: { type: integer, description: Number of the endpoint; 0 for services with a name }
        origin:
          type: array
          description: What declares it; empty if nothing does now
          items: { type: string, enum: [published, labels, command, swarm, kubernetes, mesh] }
        addresses: { type: array, items: { type: string }, description: All addresses of the frontend }
        names: { type: array, items: { type: string }, description: Names that lead to it on its network }
        hostPorts: { type: array, items: { type: integer }, description: Ports of this host that lead to it }
        floating:
          type: array
          description: Ports on floating addresses, or on one address of this host, that lead to it; missing if there are none
          items: { $ref: '#/components/schemas/FloatingFrontend' }
        affinitySeconds: { type: integer, description: 0 without session affinity }
    ServiceProtocol:
      type: string
      description: 'ANY, with port 0: all protocols and ports'
      enum: [TCP, UDP, SCTP, ANY]
    ServiceFrontend:
      type: object
      additionalProperties: false
      required: [address, port, protocol]
      properties:
        address:
          { type: string, description: 'For published ports 0.0.0.0 and :: mean all addresses of this host' }
        port: { type: integer }
        protocol: { $ref: '#/components/schemas/ServiceProtocol' }
    ServiceBackend:
      type: object
      additionalProperties: false
      required: [address, port, container, node, state, weight]
      properties:
        address: { type: string }
        port: { type: integer }
        container: { type: string, description: Name of the container; empty for fixed backends }
        node: { type: string, description: Name of its host; empty for fixed backends }
        remote: { type: boolean, description: Present if it is a container of another host }
        cluster: { type: string, description: Present if it is a container of another cluster }
        inUse:
          { type: boolean, description: 'Only with cluster: whether it takes new connections from this host' }
        state:
          type: string
          description: Only healthy backends take new connections
          enum: [healthy, starting, unhealthy, paused, stopping, draining]
        weight: { type: integer, description: Share of new connections }
    ServiceSpec:
      type: object
      description: One port of a service. The texts have the format of the options of `weir service create`.
      additionalProperties: false
      required: [name]
      properties:
        name: { type: string, maxLength: 256 }
        network:
          {
            type: string,
            maxLength: 256,
            description: Name or id of a Docker network. Required to create a service; to change one if several have the name,
            x-checks: { maxLength: 1024 },
          }
        port:
          { type: integer, description: Required to create a port; to change one if the service has several }
        protocol:
          {
            type: string,
            maxLength: 16,
            description: 'tcp (default), udp or sctp',
            x-checks: { maxLength: 1024 },
          }
        targetPort:
          { type: integer, description: Port of the containers; the default is the port of the service }
        selector:
          {
            type: array,
            maxItems: 64,
            items: { type: string, maxLength: 512 },
            description: 'Containers of the network with all of these labels are backends: KEY=VALUE or KEY',
          }
        backends:
          {
            type: array,
            maxItems: 1000,
            items: { type: string, maxLength: 64 },
            description: 'Backends outside of Docker: ADDRESS:PORT or ADDRESS:PORT/WEIGHT',
            x-checks: { items: { maxLength: 512 } },
          }
        publish:
          type: array
          maxItems: 64
          items: { type: [integer, string] }
          description: 'Ports of this host as numbers, and RANGE:PORT or ADDRESS:PORT'
        affinity:
          {
            type: string,
            maxLength: 16,
            description: 'Time such as 30s, 10m or 1h; 0 for none',
            x-checks: { maxLength: 1024 },
          }
        check:
          { type: string, maxLength: 1024, description: 'Check of fixed backends: tcp, http:/PATH or none' }
    JoinToken:
      type: object
      additionalProperties: false
      required: [token]
      properties:
        token: { type: string, maxLength: 4096 }
        address: { type: string, description: Address of this host in a new cluster }
        isUnchanged: { type: boolean, description: Whether this host was in the cluster already }
        formerHosts:
          type: array
          items: { type: string }
          description: After a recovery, the hosts whose addresses are reserved until they join or are evicted
    LastingTokenSpec:
      type: object
      additionalProperties: false
      properties:
        temporarySeconds:
          {
            type: integer,
            minimum: 60,
            maximum: 2592000,
            description: Its hosts join with this temporarySeconds,
          }
    LastingToken:
      type: object
      additionalProperties: false
      required: [name, createdAt]
      properties:
        name: { type: string }
        createdAt: { type: string, description: RFC 3339 }
        temporarySeconds: { type: integer }
    MeshMember:
      type: object
      additionalProperties: false
      required: [name, cidr]
      properties:
        name: { type: string, x-checks: { maxLength: 256 } }
        cidr: { type: string, description: IPv4 range of its mesh networks, x-checks: { maxLength: 256 } }
    UncheckedHosts:
      type: array
      description: Hosts of this cluster that did not answer
      items: { type: string }
    MeshToken:
      type: object
      additionalProperties: false
      required: [name, cidr, token, expires]
      properties:
        name: { type: string }
        cidr: { type: string, description: IPv4 range of its mesh networks }
        token: { type: string }
        expires: { type: string, description: Time in RFC 3339 }
        unchecked: { $ref: '#/components/schemas/UncheckedHosts' }
    MeshConnectRequest:
      type: object
      additionalProperties: false
      required: [token]
      properties:
        token: { type: string, maxLength: 8192 }
    MeshHost:
      type: object
      additionalProperties: false
      required: [name, address, isReachable]
      properties:
        name: { type: string }
        address: { type: string }
        isReachable: { type: boolean, description: From this host }
        latencyMs: { type: number }
    MeshFault:
      type: object
      additionalProperties: false
      required: [from, message]
      properties:
        from: { type: string, description: The host of this cluster that has the fault }
        host: { type: string, description: The host of the other cluster }
        port: { type: integer }
        protocol: { type: string, enum: [TCP, UDP] }
        message: { type: string }
    MeshCluster:
      type: object
      additionalProperties: false
      required: [name, cidr, state, hosts, containers, hostDetails, faults]
      properties:
        name: { type: string }
        cidr: { type: string, description: IPv4 range of its mesh networks }
        state: { type: string, enum: [connected, partial, unreachable] }
        hosts: { type: integer }
        containers: { type: integer, description: On its mesh networks }
        hostDetails: { type: array, items: { $ref: '#/components/schemas/MeshHost' } }
        faults: { type: array, items: { $ref: '#/components/schemas/MeshFault' } }
    MeshConnection:
      type: object
      additionalProperties: false
      required: [name, cidr, state, hosts, containers, hostDetails, faults, isNew, unchecked]
      properties:
        name: { type: string }
        cidr: { type: string, description: IPv4 range of its mesh networks }
        state: { type: string, enum: [connected, partial, unreachable] }
        hosts: { type: integer }
        containers: { type: integer, description: On its mesh networks }
        hostDetails: { type: array, items: { $ref: '#/components/schemas/MeshHost' } }
        faults: { type: array, items: { $ref: '#/components/schemas/MeshFault' } }
        isNew: { type: boolean, description: False if the clusters were connected before }
        unchecked: { $ref: '#/components/schemas/UncheckedHosts' }
    MeshDisconnection:
      type: object
      additionalProperties: false
      required: [name, cidr, self, isMutual, validTokens]
      properties:
        name: { type: string }
        cidr: { type: string, description: IPv4 range of its mesh networks }
        self: { type: string, description: Name of this cluster }
        isMutual: { type: boolean, description: Whether the other cluster has removed this one too }
        validTokens: { type: integer, description: Tokens of this cluster with which it could connect again }
    MeshStatus:
      type: object
      additionalProperties: false
      required: [healthy, clusters, unchecked]
      properties:
        self: { $ref: '#/components/schemas/MeshMember' }
        healthy: { type: boolean }
        clusters: { type: array, items: { $ref: '#/components/schemas/MeshCluster' } }
        unchecked: { $ref: '#/components/schemas/UncheckedHosts' }
    JoinRequest:
      type: object
      additionalProperties: false
      required: [token]
      properties:
        token: { type: string, maxLength: 4096 }
        host: { type: string, maxLength: 300, description: Name or address of a host of the cluster }
        address: { type: string, maxLength: 64, description: Address of this host in the cluster }
        skipCheck: { type: boolean, description: Join without checking ports and MTU }
        replace:
          { type: boolean, description: Evict a dead host that has the name or the address of this one }
        temporarySeconds:
          {
            type: integer,
            minimum: 60,
            maximum: 2592000,
            description: 'Run no etcd, and be evicted after this silence',
          }
        force: { type: boolean, description: Join although the cluster's policy cuts an SSH connection }
    ClusterStatus:
      type: object
      additionalProperties: false
      required: [name, managed, hosts, state, message, members]
      properties:
        name: { type: string }
        managed: { type: boolean, description: Whether weir runs etcd itself }
        hosts: { type: integer }
        state: { $ref: '#/components/schemas/Health' }
        message: { type: string, description: 'How many members of etcd can be lost, or what to do' }
        members: { type: array, items: { $ref: '#/components/schemas/StoreMember' } }
        hasNetworks:
          type: boolean
          description: Whether this host has got the cluster's networks since the agent's start, or has found that it cannot
    StoreMember:
      type: object
      additionalProperties: false
      required: [url, role, version, bytes, message]
      properties:
        url: { type: string }
        role: { type: string, enum: [leader, follower, new, alone, unreachable] }
        version: { type: string }
        bytes: { type: integer }
        message: { type: string, description: What is wrong; empty if nothing is }
    ClusterBackup:
      type: object
      additionalProperties: false
      required: [cluster, entries]
      properties:
        version: { type: integer, description: 'Format version. Absent means 1; a newer one is refused.' }
        cluster: { type: string, x-checks: { maxLength: 256 } }
        entries:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [key, value]
            properties: { key: { type: string, x-checks: { maxLength: 512 } }, value: {} }
    StoreEntry:
      type: object
      additionalProperties: false
      required: [key, revision, value]
      properties:
        key: { type: string }
        revision: { type: integer }
        value: {}
    SandboxSpec:
      type: object
      additionalProperties: false
      properties:
        added:
          {
            type: array,
            items: { type: string },
            description: Further entries of weir.egress that the user has yet to confirm,
            x-checks: { maxItems: 1000, items: { maxLength: 60000 } },
          }
        allow:
          {
            type: array,
            items: { type: string },
            description: Entries of weir.egress,
            x-checks: { maxItems: 1000, items: { maxLength: 60000 } },
          }
        ingress:
          {
            type: array,
            items: { type: string },
            description: Entries of weir.ingress,
            x-checks: { maxItems: 1000, items: { maxLength: 60000 } },
          }
        deny:
          {
            type: array,
            items: { type: string },
            description: Entries of weir.egress-deny,
            x-checks: { maxItems: 1000, items: { maxLength: 60000 } },
          }
        ruleFiles:
          type: array
          description: Further entries of weir.egress, in the format of presets
          x-checks: { maxItems: 100 }
          items:
            type: object
            additionalProperties: false
            required: [path, text]
            properties:
              path: { type: string, x-checks: { maxLength: 4096 } }
              text: { type: string, x-checks: { minLength: 0, maxLength: 65536 } }
        secrets:
          { type: array, items: { type: string }, x-checks: { maxItems: 1000, items: { maxLength: 60000 } } }
        noInspect:
          {
            type: array,
            items: { type: string },
            description: 'DNS names and patterns, or all',
            x-checks: { maxItems: 1000, items: { maxLength: 60000 } },
          }
        network: { type: string, description: 'Default: weir-sandbox', x-checks: { maxLength: 1024 } }
        image: { type: string, x-checks: { maxLength: 1024 } }
        proxies:
          type: object
          additionalProperties: { type: string }
          description: The container's variables that name a proxy
    ContainerStart:
      type: object
      additionalProperties: false
      required: [container, startedAt]
      properties:
        container: { type: string }
        startedAt: { type: string, description: RFC 3339 }
    Unanswered:
      type: object
      additionalProperties: false
      required: [sourcePort, ip, port]
      properties:
        sourcePort: { type: integer }
        ip: { type: string, description: Address of the server }
        port: { type: integer }
    SandboxJob:
      type: object
      additionalProperties: false
      required: [container, isStopped]
      properties:
        container: { type: string }
        isStopped: { type: boolean, description: Whether the agent has stopped the container }
    SandboxPlan:
      type: object
      additionalProperties: false
      required: [network, labels, mounts, variables, warnings]
      properties:
        network:
          type: object
          additionalProperties: false
          required: [name, driver]
          properties:
            name: { type: string }
            driver: { type: string }
            id: { type: string, description: Absent if the agent knows no network with this name }
        labels: { type: object, additionalProperties: { type: string } }
        hasImage: { type: boolean, description: 'If false, pull the image and ask again' }
        imageId: { type: string }
        mounts: { type: array, items: { type: string }, description: As for docker run --volume }
        variables: { type: object, additionalProperties: { type: string } }
        hosts: { type: array, items: { type: string }, description: As for docker run --add-host }
        secretNames: { type: array, items: { type: string }, description: The DNS names that get a secret }
        opened:
          { type: array, items: { type: string }, description: Present if `added` lifts limits on secrets }
        warnings: { type: array, items: { type: string } }
    Authority:
      type: object
      additionalProperties: false
      required: [certificate, fingerprint]
      properties:
        certificate: { type: string, description: PEM }
        fingerprint: { type: string, description: SHA-256 of the certificate }
    StoreChange:
      type: object
      additionalProperties: false
      required: [type, key, revision, value]
      properties:
        type: { type: string, enum: [put, delete] }
        key: { type: string }
        revision: { type: integer }
        value: {}
    Encryption:
      type: object
      additionalProperties: false
      required: [state, hosts]
      properties:
        state:
          type: string
          enum: ['off', starting, 'on', rotating, stopping, unknown]
          description: It is unknown on a new host until etcd has answered
        hosts: { type: array, items: { $ref: '#/components/schemas/HostEncryption' } }
    HostEncryption:
      type: object
      additionalProperties: false
      required: [name, local, ready, implementation, publicKey, message]
      properties:
        name: { type: string }
        local: { type: boolean }
        ready: { type: boolean, description: Whether it has done everything that the state needs }
        implementation: { type: string, description: '"kernel", "wireguard-go", or empty' }
        publicKey: { type: string, description: 'Its newest key, or empty' }
        message: { type: string, description: 'Why it is not ready, if that is known' }
    Eviction:
      type: object
      additionalProperties: false
      required: [name, hasValidCertificate]
      properties:
        name: { type: string }
        hasValidCertificate:
          { type: boolean, description: Whether its certificate is unknown and cannot be revoked }
        meshPeers:
          { type: array, items: { type: string }, description: Connected clusters whose secrets it has }
        lastingTokens: { type: array, items: { type: string }, description: The tokens that stay valid }
    JoinedCluster:
      type: object
      additionalProperties: false
      required: [name]
      properties:
        name: { type: string }
        address: { type: string, description: 'After joining, the address of this host in the cluster' }
        isUnchanged: { type: boolean, description: Whether this host was in the cluster already }
        replacedRules:
          type: integer
          description: After joining, the number of this host's rules if the cluster has another policy
    Deletion:
      type: object
      additionalProperties: false
      required: [count, containers]
      properties:
        count: { type: integer }
        containers:
          {
            type: array,
            items: { type: string },
            description: Containers whose labels still declare ports that should be deleted,
          }
        released: { type: array, items: { type: string }, description: Floating addresses that are free now }
    FloatingFrontend:
      type: object
      additionalProperties: false
      required: [address, port]
      properties:
        address: { type: string }
        port: { type: integer }
    FloatingAddress:
      type: object
      additionalProperties: false
      required: [address, range, announce, hosts, services]
      properties:
        address: { type: string }
        range: { type: string }
        announce: { type: string, enum: [arp, route, hook] }
        hosts: { type: array, items: { type: string }, description: The hosts that hold it }
        services: { type: array, items: { type: string }, description: Those that use it or have it reserved }
    FloatingRange:
      type: object
      additionalProperties: false
      required: [name, first, last, announce, hosts]
      properties:
        name: { type: string }
        first: { type: string }
        last: { type: string }
        announce: { type: string, enum: [arp, route, hook] }
        hosts:
          { type: array, items: { type: string }, description: The hosts that may hold it; empty for all }
    FloatingRangeSpec:
      type: object
      additionalProperties: false
      required: [addresses]
      properties:
        addresses: { type: string, maxLength: 256, description: 'FIRST-LAST, a CIDR or one address' }
        announce: { type: string, maxLength: 256, description: 'arp (default), route or hook' }
        hosts: { type: array, maxItems: 256, items: { type: string, maxLength: 256 } }
    FloatingRangeChange:
      type: object
      additionalProperties: false
      required: [range, change]
      properties:
        range: { $ref: '#/components/schemas/FloatingRange' }
        change: { type: string, enum: [added, changed, none] }
    FloatingRelease:
      type: object
      additionalProperties: false
      required: [address, network, service]
      properties:
        address: { type: string }
        network: { type: string }
        service: { type: string }
    NotifyTest:
      type: object
      additionalProperties: false
      required: [node, webhooks, problems]
      properties:
        node: { type: string }
        webhooks:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [name]
            properties:
              name: { type: string, description: 'Its format and line, never its URL' }
              error: { type: string, description: Why the message was not accepted }
        problems:
          {
            type: array,
            items: { type: string },
            description: What is wrong with the host or its file of webhooks,
          }
    PageRole:
      type: string
      description: An admin can read and change, and a viewer can only read
      enum: [admin, viewer]
    PagePassword:
      type: object
      additionalProperties: false
      required: [password]
      properties:
        password: { type: string, maxLength: 1024 }
    PagePasswordChange:
      type: object
      additionalProperties: false
      required: [endedLogins, page]
      properties:
        endedLogins: { type: integer }
        page: { type: string, description: Where the page is served or else why it is not }
    PageLogin:
      type: object
      additionalProperties: false
      required: [id, role, client, created, expires]
      properties:
        id: { type: string }
        role: { $ref: '#/components/schemas/PageRole' }
        client: { type: string, description: The address from which the password was given }
        created: { type: string, description: RFC 3339 }
        expires: { type: string, description: RFC 3339 }
    PageSession:
      type: object
      additionalProperties: false
      required: [login, token]
      properties:
        login: { $ref: '#/components/schemas/PageLogin' }
        token: { type: string }
    SecretSpec:
      type: object
      additionalProperties: false
      description: A value, optionally with names and header; or certificate and key, authority, or all three
      properties:
        value:
          {
            type: string,
            description: One line of ASCII. Spaces around it are removed.,
            x-checks: { minLength: 0, maxLength: 1048576 },
          }
        names:
          {
            type: array,
            items: { type: string },
            description: 'The only places that may get the value, as NAME[:PORT][/PATH]; or one @RECIPE',
          }
        command:
          {
            type: string,
            description: 'In place of value: a shell command that prints it. Only for root.',
            x-checks: { minLength: 0, maxLength: 1048576 },
          }
        everySeconds: { type: number, description: Time after which the command runs again }
        header:
          {
            type: string,
            description: 'Such as "Authorization: Bearer {}"',
            x-checks: { minLength: 0, maxLength: 1048576 },
          }
        basic:
          {
            type: string,
            description: 'In place of header: the user whose password the value is',
            x-checks: { minLength: 0, maxLength: 1048576 },
          }
        query:
          {
            type: string,
            description: 'In place of header: the parameter of the URL that gets the value',
            x-checks: { minLength: 0, maxLength: 1048576 },
          }
        certificate:
          { type: string, description: 'PEM, with its chain', x-checks: { minLength: 0, maxLength: 1048576 } }
        key: { type: string, description: PEM, x-checks: { minLength: 0, maxLength: 1048576 } }
        authority:
          {
            type: string,
            description: PEM of the authorities of servers,
            x-checks: { minLength: 0, maxLength: 1048576 },
          }
    Preset:
      type: object
      additionalProperties: false
      required: [name, description, source, path, replacesBuiltIn, version, items, containers]
      properties:
        name: { type: string, description: Without the @ }
        description: { type: string }
        source: { type: string, enum: [built-in, user] }
        path: { type: string, description: Its file }
        replacesBuiltIn: { type: boolean }
        version: { type: string, description: Checksum of the entries }
        items: { type: array, items: { type: string }, description: Nested presets are expanded }
        containers: { type: array, items: { type: string }, description: Running containers that name it }
        problem: { type: string, description: Why it allows nothing }
        upgrade: { $ref: '#/components/schemas/PresetUpgrade' }
    PresetUpgrade:
      type: object
      description: The last change of the built-in preset on this host
      additionalProperties: false
      required: [at, added, removed]
      properties:
        at: { type: string, description: RFC 3339 }
        added: { type: array, items: { type: string } }
        removed: { type: array, items: { type: string } }
    Secret:
      type: object
      additionalProperties: false
      required: [name, kind, names, setAt, containers, rules]
      properties:
        name: { type: string }
        kind: { type: string, enum: [value, certificate, ca, certificate+ca] }
        names: { type: array, items: { type: string } }
        header: { type: string, description: 'Name of the header, or ? and that of the parameter' }
        setAt: { type: string, description: 'When it was set or renewed last, as RFC 3339' }
        everySeconds: { type: number, description: Time after which a command renews the value }
        expires: { type: string, description: 'End of the validity of the certificate, as RFC 3339' }
        containers:
          { type: array, items: { type: string }, description: Running containers with it in their label }
        rules:
          { type: array, items: { type: string }, description: Labels or number of each rule that names it }
    SecretChange:
      type: object
      additionalProperties: false
      required: [secret, warnings]
      properties:
        secret: { $ref: '#/components/schemas/Secret' }
        warnings: { type: array, items: { type: string } }
    SecretUsers:
      type: object
      additionalProperties: false
      required: [containers, rules]
      properties:
        containers: { type: array, items: { type: string } }
        rules: { type: array, items: { type: string } }
    BpfService:
      type: object
      additionalProperties: false
      required: [id, protocol, address, port, backendAddress, backendPort]
      properties:
        id: { type: integer }
        protocol: { type: string }
        address: { type: string, description: 'Address of this host; 0.0.0.0 and :: mean all addresses' }
        port: { type: integer }
        backendAddress: { type: string }
        backendPort: { type: integer }
    BpfPolicyEntry:
      type: object
      additionalProperties: false
      required: [identity, direction, peer, peerName, protocol, port, verdict, rule, generation]
      properties:
        identity: { type: integer, description: Identity of the endpoint that the entry applies to }
        direction: { type: string, enum: [ingress, egress] }
        peer: { type: integer, description: 'Identity of the peer; 0 is any, 4294967295 is the same network' }
        peerName: { type: string, description: 'any, same-network, world, a CIDR, or labels' }
        protocol: { type: string }
        port: { type: string, description: 'any, one port, or first-last' }
        verdict:
          type: string
          enum: [allow, deny, published, limited]
          description: >-
            published: allow only connections to a published port. limited: allow only connections over a network of
            both, from other hosts, or from outside, as several restrictions together allow.
        authentication: { type: string, enum: [disabled, required, test-always-fail] }
        rule: { type: integer, description: Number of the rule; 0 is the default isolation }
        generation: { type: integer }
    BpfConnection:
      type: object
      additionalProperties: false
      required:
        [
          protocol,
          source,
          sourcePort,
          destination,
          destinationPort,
          sourceIdentity,
          destinationIdentity,
          state,
          generation,
          expiresInSeconds,
        ]
      properties:
        protocol: { type: string }
        source: { type: string }
        sourcePort: { type: integer }
        destination: { type: string }
        destinationPort: { type: integer }
        sourceIdentity: { type: integer }
        destinationIdentity: { type: integer }
        state: { type: string }
        generation: { type: integer }
        expiresInSeconds: { type: integer }
    BpfIpcacheEntry:
      type: object
      additionalProperties: false
      required: [cidr, identity, tunnelEndpoint]
      properties:
        cidr: { type: string }
        identity: { type: integer }
        tunnelEndpoint:
          {
            type: string,
            description: 'Empty if the address is on this host, in another cluster or in the world',
          }
        cluster:
          {
            type: string,
            description: 'The other cluster that has the container; absent for those of this one',
          }
    BpfEndpoint:
      type: object
      additionalProperties: false
      required: [address, endpoint, identity, interface, ifindex, mac, flags]
      properties:
        address: { type: string }
        endpoint: { type: integer, description: 0 is the host itself }
        identity: { type: integer }
        interface: { type: string }
        ifindex: { type: integer }
        mac: { type: string }
        flags: { type: array, items: { type: string } }
    BpfMetric:
      type: object
      additionalProperties: false
      required: [reason, reasonCode, direction, packets, bytes]
      properties:
        reason: { type: string }
        reasonCode: { type: integer, description: 'Drop reason; 0 means forwarded' }
        direction: { type: string, enum: [ingress, egress, unknown] }
        packets: { type: integer }
        bytes: { type: integer }
    ProtectedScope:
      type: object
      additionalProperties: false
      required: [name, state, since]
      properties:
        name: { type: string, description: 'A project, PROJECT/SERVICE, a container, or * for all others' }
        state: { type: string, enum: [learning, trial, enforced, 'off'] }
        since: { type: string, description: 'RFC 3339 in UTC' }
        until: { type: string, description: 'When learning ends by itself' }
        autoSeconds:
          { type: integer, description: 'If it takes its steps by itself, the quiet time before each' }
        waitsFor: { type: string, description: 'With autoSeconds: its next step, or what keeps it from that' }
        watchedSeconds:
          { type: integer, description: 'In a change that enforces it, the time that its rules come from' }
    ReviewEvidence:
      type: object
      additionalProperties: false
      description: What is known about the cause of an entry. Absent if its client is no container of its host
      required: [text, container]
      properties:
        text:
          { type: string, description: 'All of it in one to three sentences, which name client and server' }
        container: { type: string, description: 'The name of the client, as `weir cut` takes it' }
        urgency: { type: string, description: 'Present if it is urgent: why, as a short phrase' }
        program: { type: string, description: 'The name of the process, which it can choose itself' }
        parent: { type: string, description: The name of its parent }
        isNewProgram:
          {
            type: boolean,
            description: 'Whether the service has not used the network with it before; absent if unknown',
          }
        imageSince:
          {
            type: string,
            description: 'Since when weir has seen the service with this image, as RFC 3339 in UTC',
          }
        isImageChanged: { type: boolean, description: Whether it had another image before that }
        alsoUsedBy:
          { type: array, items: { type: string }, description: Other services that may reach this server }
    ProtectedRule:
      type: object
      additionalProperties: false
      required: [subject, direction, action, entry]
      properties:
        subject: { type: string, description: 'PROJECT/SERVICE, or a container' }
        direction: { type: string, enum: [ingress, egress] }
        action:
          {
            type: string,
            enum: [allow, extend, deny, ignore],
            description: 'extend: allows beside a label or an imported rule; ignore: only hides an entry of the review',
          }
        entry:
          { type: string, description: 'As in weir.egress; also with the peer internet, or /icmp for ping' }
        decision: { type: string, description: 'The ID in the review' }
        group: { type: string, description: 'The ID of the group with which it was decided' }
        reason: { type: string, description: 'Why the entry allows more than was seen' }
        lastUsed:
          {
            type: string,
            description: 'In the list of rules, the last use of an allow that the history has, as RFC 3339 in UTC',
          }
        isUnused:
          {
            type: boolean,
            description: 'Present if it has not been used for so long that weir offers to remove it',
          }
        until: { type: string, description: 'RFC 3339 in UTC' }
    Protection:
      type: object
      additionalProperties: false
      required: [scopes, rules]
      properties:
        scopes: { type: array, items: { $ref: '#/components/schemas/ProtectedScope' } }
        rules: { type: array, items: { $ref: '#/components/schemas/ProtectedRule' } }
    ProtectionRequest:
      type: object
      additionalProperties: false
      required: [action]
      properties:
        action: { type: string, enum: [learn, trial, enforce, auto, 'off', add, remove, apply] }
        names:
          { type: array, items: { type: string }, description: 'Projects, PROJECT/SERVICE, or containers' }
        all: { type: boolean, description: 'In place of names' }
        seconds:
          {
            type: integer,
            minimum: 1,
            maximum: 31536000,
            description: 'With learn: enforce after this time. Without it, what is enforced stays so. With auto: the quiet time before each step; default: four days',
          }
        sinceSeconds:
          {
            type: integer,
            minimum: 1,
            maximum: 31536000,
            description: 'With enforce or trial: how much history to use. Default: since learning began',
          }
        entries:
          {
            type: array,
            items: { type: string },
            description: 'With add or remove: the entries of the rules',
          }
        direction: { type: string, enum: [ingress, egress], description: 'With add. Default: egress' }
        file: { type: string, description: 'With apply, in place of names: the text of a file of rules' }
        exact:
          {
            type: boolean,
            description: 'With enforce: learn no patterns of names, no ranges of ports, and no mail to any server',
          }
        only:
          {
            type: array,
            items: { $ref: '#/components/schemas/ProtectedRule' },
            description: 'Add no other rules than these, which a dry run has shown',
          }
        dryRun: { type: boolean }
    ProtectionChange:
      type: object
      additionalProperties: false
      required: [revision, scopes, added, removed, notes]
      properties:
        revision: { type: integer }
        scopes:
          {
            type: array,
            items: { $ref: '#/components/schemas/ProtectedScope' },
            description: 'Those whose state changes',
          }
        added: { type: array, items: { $ref: '#/components/schemas/ProtectedRule' } }
        removed: { type: array, items: { $ref: '#/components/schemas/ProtectedRule' } }
        notes: { type: array, items: { type: string } }
        closes:
          {
            type: array,
            items: { type: string },
            description: 'The published ports that are no longer open to everybody, as sentences',
          }
        behind: { $ref: '#/components/schemas/HostsBehind' }
    ProtectionLabels:
      type: object
      additionalProperties: false
      required: [name, isService, labels]
      properties:
        name: { type: string, description: 'A service or a container' }
        project: { type: string }
        isService: { type: boolean }
        labels: { type: object, additionalProperties: { type: string } }
    ProtectionExport:
      type: object
      additionalProperties: false
      required: [containers, notes, rules, file]
      properties:
        file: { type: string, description: 'The text of a file of rules, in YAML' }
        containers: { type: array, items: { $ref: '#/components/schemas/ProtectionLabels' } }
        notes: { type: array, items: { type: string }, description: 'What the labels lack' }
        rules: { type: array, items: { $ref: '#/components/schemas/Rule' } }
    ReviewEntry:
      type: object
      additionalProperties: false
      required: [id, kind, client, server, port, firstSeen, lastSeen, count, allows]
      properties:
        id: { type: string, description: 'The same for a client, server and port, on all hosts' }
        kind:
          {
            type: string,
            enum: [new, trial, denied, blocked],
            description: 'new: it has passed while one end is learning. trial: it has passed, but enforcing would deny it. blocked: a block list has its server',
          }
        client: { type: string }
        server: { type: string }
        port:
          {
            type: string,
            description: 'Such as 443/tcp, icmp, or lookup; empty if the entry stands for many',
          }
        firstSeen: { type: string, description: 'RFC 3339 in UTC' }
        lastSeen: { type: string, description: 'RFC 3339 in UTC' }
        count:
          { type: integer, description: 'Attempts. Repeated packets and queries of one attempt count once' }
        evidence: { $ref: '#/components/schemas/ReviewEvidence' }
        allows:
          {
            type: array,
            items: { $ref: '#/components/schemas/ProtectedRule' },
            description: 'What allowing it adds',
          }
        denies:
          {
            type: array,
            items: { $ref: '#/components/schemas/ProtectedRule' },
            description: 'What denying it adds. A line with the action ignore only hides the entry',
          }
        note: { type: string, description: 'Why it cannot be allowed, or what else to know' }
        widths:
          type: array
          description: The other ways to allow it
          items: { $ref: '#/components/schemas/ReviewWidth' }
        group:
          type: object
          additionalProperties: false
          description: Present if its client has further entries for the same domain or server
          required: [id, name]
          properties:
            id: { type: string, description: 'Stands for all of them in a decision' }
            name: { type: string, description: 'The domain or server' }
    ReviewWidth:
      type: object
      additionalProperties: false
      required: [name, allows]
      properties:
        name: { type: string, enum: [https, pattern, range, internet] }
        allows: { type: array, items: { $ref: '#/components/schemas/ProtectedRule' } }
        note: { type: string }
    Review:
      type: object
      additionalProperties: false
      required: [entries, unavailable]
      properties:
        entries: { type: array, items: { $ref: '#/components/schemas/ReviewEntry' } }
        unavailable: { type: array, items: { $ref: '#/components/schemas/UnavailableHost' } }
    ReviewDecision:
      type: object
      additionalProperties: false
      required: [action, ids]
      properties:
        action: { type: string, enum: [allow, deny, undo] }
        ids: { type: array, items: { type: string }, x-checks: { minItems: 1, maxItems: 2000 } }
        width:
          {
            type: string,
            enum: [https, pattern, range, internet],
            description: 'With allow: one of the widths of the entries',
          }
        seconds:
          {
            type: integer,
            minimum: 1,
            maximum: 31536000,
            description: 'How long the decision holds. Default: always',
          }
    AllowRequest:
      type: object
      additionalProperties: false
      required: [rules]
      properties:
        rules:
          {
            type: array,
            items: { type: string },
            description: Entries of weir.egress,
            x-checks: { minItems: 1, maxItems: 200, items: { maxLength: 4096 } },
          }
        seconds:
          {
            type: integer,
            minimum: 1,
            description: 'Default: until the container stops',
            x-checks: { maximum: 31536000 },
          }
        confirmed:
          { type: boolean, description: Whether an entry may lift a limit on a site that gets a secret }
    Allow:
      type: object
      additionalProperties: false
      required: [rule, addedAt]
      properties:
        rule: { type: string }
        addedAt: { type: string, format: date-time }
        expiresAt: { type: string, format: date-time }
    ContainerAllows:
      type: object
      additionalProperties: false
      required: [container, containerId, allows, warnings]
      properties:
        container: { type: string }
        containerId: { type: string }
        allows: { type: array, items: { $ref: '#/components/schemas/Allow' } }
        warnings: { type: array, items: { type: string }, description: Only after a change }
    FlowType:
      type: string
      enum: [drop, trace, policy-verdict, l7, dns]
    FlowExplanation:
      type: object
      additionalProperties: false
      required: [cause, reason, isEnough]
      properties:
        cause:
          type: string
          description: '`decision`: it was denied in the review. `ended`: nothing denies it now. `other`: such as a deny rule'
          enum: [cut, blocked, decision, no-rule, host-firewall, ended, other]
        reason: { type: string, description: One or two sentences }
        entry: { type: string, description: The ID of its open entry in the review }
        decision: { type: string, description: The ID of the decision that denies it }
        commands:
          type: array
          description: Commands or options that remove the cause. One of them is enough
          items:
            type: object
            additionalProperties: false
            required: [title, text]
            properties:
              title: { type: string }
              text: { type: string }
        labels:
          type: array
          description: The labels of client and server, extended to allow it. All of them are needed
          items:
            type: object
            additionalProperties: false
            required: [subject, key, value]
            properties:
              subject: { type: string, description: The service or container }
              key: { type: string, description: weir.egress or weir.ingress }
              value: { type: string }
        rules:
          type: array
          description: Rules to import in place of the labels. They only allow
          items: { $ref: '#/components/schemas/Rule' }
        alsoOpens:
          { type: array, items: { type: string }, description: What the remedy allows besides the flow }
        notes: { type: array, items: { type: string } }
        isEnough:
          { type: boolean, description: Whether the rules of both ends allow the flow after the remedy }
    FlowPeer:
      type: object
      additionalProperties: false
      required: [ip, identity, labels]
      properties:
        ip: { type: string }
        port: { type: integer, description: Absent if the protocol has no ports }
        identity: { type: integer }
        labels: { type: array, items: { type: string } }
        endpointId: { type: integer, description: Absent if it is not an endpoint on this host }
        containerName: { type: string, description: Absent if it is not a container on this host }
        serviceName:
          { type: string, description: The service through which the client connects; absent if it uses none }
        dnsNames:
          type: array
          items: { type: string }
          description: 'Up to ten names that have resolved to an external address for containers with DNS rules; absent if none'
        hidden:
          type: boolean
          description: Set for a client that Docker hides from a container on one of its bridges. It counts as the world, whoever has `ip`
        lastContainer: { $ref: '#/components/schemas/LastContainer' }
        node:
          { type: string, description: Host of the container; absent if it is no container of this cluster }
        cluster:
          {
            type: string,
            description: 'The other cluster that has the container; absent for those of this one',
          }
        composeProject: { type: string, description: Compose project or Swarm stack of the container }
        composeService: { type: string, description: Compose or Swarm service of the container }
        process: { $ref: '#/components/schemas/FlowProcess' }
    FlowProcess:
      type: object
      description: The process that has opened the connection, if it is on the host of the flow
      additionalProperties: false
      required: [pid, command]
      properties:
        pid: { type: integer, description: As the host sees it }
        command: { type: string }
        program:
          { type: string, description: 'The name of its main thread, if `command` is that of another one' }
        parent: { type: string, description: The name of its parent process }
    FlowDns:
      type: object
      description: A DNS query, from the source to the destination, with its answer
      additionalProperties: false
      required: [query, type, addresses]
      properties:
        query: { type: string, description: 'The name in lower case, without a dot at the end' }
        type: { type: string, description: 'A, AAAA, TXT, or the number' }
        rcode: { type: integer, description: Absent without an answer }
        addresses: { type: array, items: { type: string } }
        ttl: { type: integer }
    FlowDecision:
      type: object
      description: The verdict of the client's policy, where the flow's own fields have that of the server
      additionalProperties: false
      required: [verdict, reason, rule, ruleLabels]
      properties:
        verdict: { type: string, enum: [allowed, audited] }
        reason: { type: string }
        rule: { type: integer }
        ruleLabels: { type: array, items: { type: string } }
    LastContainer:
      type: object
      description: The last container that used an address which is free now
      additionalProperties: false
      required: [name, stoppedAt]
      properties:
        name: { type: string }
        stoppedAt: { type: string, format: date-time }
    FlowIcmp:
      type: object
      additionalProperties: false
      required: [type, code, name]
      properties:
        type: { type: integer }
        code: { type: integer }
        name:
          {
            type: string,
            description: 'EchoRequest, DestinationUnreachable, …; the number if it has no name',
          }
    FlowHttp:
      type: object
      additionalProperties: false
      required: [kind, method, path, host]
      properties:
        kind: { type: string, const: http }
        method: { type: string }
        path: { type: string, description: 'Without the values of the query, unless the agent records them' }
        host: { type: string }
        protocol: { type: string, description: 'HTTP/1.1, HTTP/2 or gRPC' }
        headers:
          type: array
          items: { type: string }
          description: '"name", or "name: value" if the agent records values; absent if none was recorded'
        status: { type: integer, description: Absent without an answer }
        latencyMs: { type: number, description: Time until the answer began }
        serverName:
          { type: string, description: 'Only for a request inside TLS; empty if the handshake has none' }
        secrets:
          type: array
          items: { type: string }
          description: Names of the secrets that the proxy has put into the request
        mismatches:
          type: array
          items: { type: string }
          description: Names of the headers that did not match a rule with the action LOG
        bodyKind:
          { type: string, enum: [git, graphql, mcp, json], description: Set if the checker has read the body }
        operations:
          type: array
          items: { type: string }
          description: 'What that body does, such as "push refs/heads/main", "mutation addComment" or "tool search"'
        bodyProblem: { type: string, description: Why the checker could not read the body }
    FlowKafka:
      type: object
      additionalProperties: false
      required: [kind, apiKey, apiVersion, clientID, topics]
      properties:
        kind: { type: string, const: kafka }
        apiKey: { type: string, description: 'produce, fetch, …; the number if it has no name' }
        apiVersion: { type: integer }
        clientID: { type: string }
        topics: { type: array, items: { type: string } }
        errorCode: { type: integer, description: Absent if it is not known }
        latencyMs: { type: number, description: Time until the answer began }
    FlowTls:
      type: object
      additionalProperties: false
      required: [kind, serverName]
      properties:
        kind: { type: string, const: tls }
        serverName: { type: string, description: Empty if the handshake has none }
    FlowRequest:
      description: The request of a flow of type l7
      oneOf:
        - { $ref: '#/components/schemas/FlowHttp' }
        - { $ref: '#/components/schemas/FlowKafka' }
        - { $ref: '#/components/schemas/FlowTls' }
    Flow:
      type: object
      additionalProperties: false
      required:
        [
          time,
          type,
          verdict,
          reason,
          reasonCode,
          direction,
          source,
          destination,
          protocol,
          ctState,
          rule,
          ruleLabels,
          policyRevision,
          length,
          interface,
          summary,
        ]
      properties:
        time: { type: string, description: 'RFC 3339 in UTC, with nanoseconds' }
        type: { $ref: '#/components/schemas/FlowType' }
        verdict:
          {
            type: string,
            enum: [forwarded, dropped, allowed, denied, audited],
            description: 'audited: denied by policy, but allowed because of audit mode',
          }
        reason:
          { type: string, description: 'The drop reason, the observation point, or the kind of policy match' }
        reasonCode: { type: integer, description: 'Drop reason; 0 if the packet was not dropped' }
        direction:
          {
            type: string,
            enum: [ingress, egress, unknown],
            description: Relative to the endpoint whose policy was evaluated,
          }
        source: { $ref: '#/components/schemas/FlowPeer' }
        destination: { $ref: '#/components/schemas/FlowPeer' }
        protocol: { type: string, description: 'TCP, UDP, SCTP, ICMPv4, ICMPv6, or the number' }
        tcpFlags: { type: array, items: { type: string } }
        icmp: { $ref: '#/components/schemas/FlowIcmp' }
        dnsName: { type: string, description: 'The name in a DNS query that was refused' }
        searchDomain: { type: string, description: The search domain of the client with which dnsName ends }
        request: { $ref: '#/components/schemas/FlowRequest' }
        dns: { $ref: '#/components/schemas/FlowDns' }
        egress: { $ref: '#/components/schemas/FlowDecision' }
        cluster: { type: string, description: 'In a mesh, the name of the cluster that has recorded it' }
        node: { type: string, description: The host that has recorded the flow; absent in the monitor }
        ctState: { type: string, enum: [new, established, reply, related] }
        rule: { type: integer, description: 'Position in the rule list, starting at 1; 0 means no rule' }
        ruleLabels:
          type: array
          items: { type: string }
          description: For a denial without a rule, the entry that denies its name and port, or else the labels and network options that turn on default deny
        hint:
          type: string
          description: The entry of a label that was probably meant to allow a denied flow, and its right spelling
        policyLog: { type: string, description: 'The log value of the rule; absent if it has none' }
        encrypted:
          { type: boolean, description: 'True on an encrypted path to another host; absent otherwise' }
        proxied:
          type: boolean
          description: True in the verdict on a connection that goes to a proxy for rules on requests; absent otherwise
        broadcast:
          type: boolean
          description: True for one receiver's copy of a broadcast or multicast datagram; absent otherwise
        policyRevision: { type: integer }
        length: { type: integer, description: Bytes; 0 for a request }
        interface: { type: string, description: Empty for a request }
        summary: { type: string, description: '10.210.0.4:40312 -> 10.210.0.2:80 tcp SYN' }
    Lost:
      type: object
      additionalProperties: false
      required: [type, count]
      properties:
        type: { type: string, const: lost }
        count: { type: integer, minimum: 1, description: Number of events that this client missed }
    MonitorRecord:
      oneOf:
        - { $ref: '#/components/schemas/Flow' }
        - { $ref: '#/components/schemas/Lost' }
    FlowFilter:
      type: object
      description: All fields must match, each with one of its values. They have the meaning that they have in Hubble.
      additionalProperties: false
      properties:
        sourceIp: { type: array, items: { type: string }, description: 'Address or CIDR' }
        sourcePod:
          {
            type: array,
            items: { type: string },
            description: 'PROJECT/START-OF-CONTAINER-NAME; either part may be empty. Containers without a project have default',
          }
        sourceFqdn: { type: array, items: { type: string }, description: 'Name, with * for any characters' }
        sourceLabel: { type: array, items: { type: string }, description: 'Selector, such as app=web' }
        sourceService:
          {
            type: array,
            items: { type: string },
            description: "PROJECT/START-OF-NAME of one of weir's services",
          }
        sourcePort: { type: array, items: { type: string } }
        sourceWorkload: { type: array, items: { type: string }, description: 'Compose service' }
        sourceIdentity:
          { type: array, items: { type: string }, description: 'Number, or a reserved name such as world' }
        sourceClusterName:
          {
            type: array,
            items: { type: string },
            description: 'Name of a cluster, or * for each other one. Without it, names of containers and workloads match only in this cluster',
          }
        destinationClusterName: { type: array, items: { type: string } }
        destinationIp: { type: array, items: { type: string } }
        destinationPod: { type: array, items: { type: string } }
        destinationFqdn: { type: array, items: { type: string } }
        destinationLabel: { type: array, items: { type: string } }
        destinationService: { type: array, items: { type: string } }
        destinationPort: { type: array, items: { type: string } }
        destinationWorkload: { type: array, items: { type: string } }
        destinationIdentity: { type: array, items: { type: string } }
        verdict: { type: array, items: { type: string }, description: 'FORWARDED, DROPPED or AUDIT' }
        eventType:
          {
            type: array,
            items: { type: string },
            description: 'drop, policy-verdict, trace or l7, which includes DNS',
          }
        protocol:
          {
            type: array,
            items: { type: string },
            description: 'tcp, udp, sctp, icmp, icmpv4, icmpv6, http, grpc, kafka, tls or dns',
          }
        encrypted: { type: array, items: { type: string }, description: 'true or false' }
        reply: { type: array, items: { type: string }, description: 'true or false' }
        dnsQuery: { type: array, items: { type: string }, description: 'Pattern' }
        httpStatusCode:
          { type: array, items: { type: string }, description: '404, or 4+ for all that start so' }
        httpMethod: { type: array, items: { type: string } }
        httpPath: { type: array, items: { type: string }, description: 'Pattern' }
        httpUrl: { type: array, items: { type: string }, description: 'Pattern' }
        httpHeader: { type: array, items: { type: string }, description: 'NAME or NAME:VALUE' }
        tcpFlags:
          { type: array, items: { type: string }, description: 'Flags that must all be set, such as SYN,ACK' }
        nodeName: { type: array, items: { type: string }, description: 'Name, with * for any characters' }
        ipVersion: { type: array, items: { type: string }, description: '4 or 6' }
        trafficDirection: { type: array, items: { type: string }, description: 'ingress or egress' }
        dropReasonDesc:
          { type: array, items: { type: string }, description: 'Number, or a name such as POLICY_DENIED' }
        interface: { type: array, items: { type: string } }
        process: { type: array, items: { type: string }, description: 'Command of the source' }
    FlowQuery:
      type: object
      additionalProperties: false
      properties:
        allow:
          {
            type: array,
            items: { $ref: '#/components/schemas/FlowFilter' },
            description: 'One must match, if there are any',
          }
        deny: { type: array, items: { $ref: '#/components/schemas/FlowFilter' }, description: None may match }
        since: { type: string, format: date-time }
        until: { type: string, format: date-time }
        last:
          {
            type: integer,
            minimum: 0,
            description: 'Only so many of the newest recorded flows; default: all',
          }
        first: { type: integer, minimum: 0, description: Only so many of the oldest }
        follow: { type: boolean, description: Continue with new flows }
        scope: { type: string, enum: [cluster, local], description: 'Default: cluster' }
    HostEvent:
      type: object
      description: A host does not answer, or answers again
      additionalProperties: false
      required: [type, node, state]
      properties:
        type: { type: string, const: host }
        node: { type: string }
        state: { type: string, enum: [connected, unavailable] }
        reason: { type: string }
    FlowRecord:
      oneOf:
        - { $ref: '#/components/schemas/Flow' }
        - { $ref: '#/components/schemas/Lost' }
        - { $ref: '#/components/schemas/HostEvent' }
    FlowFlush:
      type: object
      required: [isComplete]
      properties:
        isComplete: { type: boolean, description: False if the log of a proxy could not be read in time }
    FlowHost:
      type: object
      description: The numbers are 0 if the host is unavailable
      additionalProperties: false
      required: [node, local, state, version, uptimeSeconds, kept, capacity, seen, lost]
      properties:
        node: { type: string }
        local: { type: boolean }
        address: { type: string }
        state: { type: string, enum: [connected, unavailable] }
        reason: { type: string }
        version: { type: string }
        uptimeSeconds: { type: number }
        kept: { type: integer }
        keptSince: { type: string, description: Flows from before this time may be missing }
        capacity: { type: integer }
        seen: { type: integer }
        lost: { type: integer }
    MetricSample:
      type: object
      additionalProperties: false
      required: [name, labels, value]
      properties:
        name: { type: string }
        labels: { type: object, additionalProperties: { type: string } }
        value: { type: number }
