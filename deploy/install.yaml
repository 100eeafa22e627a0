# The CRDs and the operator for all namespaces:
#   kubectl apply --server-side -f deploy/install.yaml
# Generated from deploy/crds.yaml and the chart by `cargo xtask fix`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: kvclusters.quorate.dev
spec:
  group: quorate.dev
  names:
    categories:
    - all
    - quorate
    kind: KvCluster
    plural: kvclusters
    shortNames:
    - kvc
    singular: kvcluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.ready
      name: Ready
      type: string
    - jsonPath: .status.leader.pod
      name: Leader
      type: string
    - jsonPath: .status.quorum.state
      name: Quorum
      type: string
    - jsonPath: .status.version.current
      name: Version
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.epoch
      name: Epoch
      priority: 1
      type: integer
    - jsonPath: .status.operation.type
      name: Operation
      priority: 1
      type: string
    - jsonPath: .status.dbSize
      name: DB
      priority: 1
      type: string
    - jsonPath: .status.clusterUUID
      name: Cluster-UUID
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "A Quorate cluster: a replicated key-value store that speaks the etcd v3 API."
        properties:
          spec:
            description: "A Quorate cluster: a replicated key-value store that speaks the etcd v3 API."
            properties:
              auth:
                description: |-
                  Users and roles. The operator reverts changes that clients make to anything declared here.
                  Default: clients manage authentication, and the operator changes nothing.
                nullable: true
                properties:
                  enabled:
                    description: >-
                      Whether clients must authenticate, with a password or their certificate's
                      common name.
                    type: boolean
                  roles:
                    description: "All roles except `root`. Unlisted roles are deleted. Default: clients manage the roles."
                    items:
                      description: A role.
                      properties:
                        name:
                          description: Name of the role.
                          maxLength: 253
                          minLength: 1
                          type: string
                        permissions:
                          description: Permissions that the role grants.
                          items:
                            description: >-
                              Access to one key, or to all with a prefix. Exactly one of `key` and `prefix`
                              must be set.
                            properties:
                              access:
                                description: "`Read`, `Write` or `ReadWrite`."
                                enum:
                                - Read
                                - Write
                                - ReadWrite
                                type: string
                              key:
                                description: One key.
                                maxLength: 1024
                                minLength: 1
                                nullable: true
                                type: string
                              prefix:
                                description: All keys that begin with this. An empty prefix means all keys.
                                maxLength: 1024
                                nullable: true
                                type: string
                            required:
                            - access
                            type: object
                          maxItems: 64
                          type: array
                      required:
                      - name
                      type: object
                    maxItems: 64
                    nullable: true
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                    x-kubernetes-validations:
                    - message: each permission needs exactly one of key, prefix
                      rule: >-
                        self.all(r, !has(r.permissions) || r.permissions.all(p, has(p.key) !=
                        has(p.prefix)))
                  rootSecretName:
                    description: |-
                      Name of the Secret whose key `password` holds the password of the user `root`. Required when
                      `enabled` is true.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  users:
                    description: "All users except `root`. Unlisted users are deleted. Default: clients manage the users."
                    items:
                      description: A user.
                      properties:
                        name:
                          description: >-
                            Name of the user. A client with this common name in its certificate is this
                            user.
                          maxLength: 253
                          minLength: 1
                          type: string
                        roles:
                          description: "Roles of the user: those of `spec.auth.roles`, or `root`."
                          items:
                            maxLength: 253
                            type: string
                          maxItems: 16
                          type: array
                        secretName:
                          description: |-
                            Name of the Secret whose key `password` holds the password. Default: the user has none, and
                            needs a certificate.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 64
                    nullable: true
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                required:
                - enabled
                type: object
                x-kubernetes-validations:
                - message: rootSecretName is required when auth is enabled
                  rule: "!self.enabled || has(self.rootSecretName)"
                - message: the user and the role root are built in; remove them
                  rule: >-
                    (!has(self.users) || self.users.all(u, u.name != 'root')) && (!has(self.roles)
                    || self.roles.all(r, r.name != 'root'))
                - message: a user has a role that is not declared; add it to spec.auth.roles
                  rule: "!has(self.users) || self.users.all(u, !has(u.roles) || u.roles.all(n, n == 'root' || (has(self.roles) && self.roles.exists(r, r.name == n))))"
              autoCompaction:
                default:
                  mode: Periodic
                  retention: 1h
                description: Compaction of old revisions. A change restarts no member.
                properties:
                  mode:
                    default: Periodic
                    description: "Whether `retention` is a duration (`Periodic`) or a number of revisions (`Revision`). Default: `Periodic`."
                    enum:
                    - Periodic
                    - Revision
                    type: string
                  retention:
                    default: 1h
                    description: "How much history is kept, as in `1h` or `1000`. `0` keeps all of it. Default: `1h`."
                    maxLength: 32
                    type: string
                type: object
                x-kubernetes-validations:
                - message: >-
                    retention must be a number with mode Revision, as in '1000', and a duration
                    with mode Periodic, as in 1h
                  rule: "self.retention.matches(self.mode == 'Revision' ? '^([+]?[0-9]+)?$' : '^([+]?[0-9]+|([0-9.]+[a-zµ]+)*)$')"
              backup:
                description: |-
                  Continuous backup to object storage. It is on if `url` is set. A change of any field but
                  `verifySchedule` is a rolling update.
                nullable: true
                properties:
                  caSecretName:
                    description: |-
                      Name of the Secret whose key `ca.crt` holds CAs that are trusted in addition to the public
                      ones.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  credentials:
                    description: |-
                      Credentials for the bucket. Exactly one field must be set. Required unless the URL starts
                      with `file://`.
                    nullable: true
                    properties:
                      ambient:
                        description: Use the workload identity of the pod. See `spec.serviceAccountName`.
                        type: boolean
                      secretName:
                        description: |-
                          Name of the Secret with the keys `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, or
                          `GOOGLE_SERVICE_ACCOUNT_KEY`, or `AZURE_STORAGE_ACCOUNT_NAME` with
                          `AZURE_STORAGE_ACCOUNT_KEY` or `AZURE_STORAGE_SAS_KEY`. Changing its content restarts no
                          member.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    type: object
                  destination:
                    description: Deprecated, and rejected while `url` is set.
                    nullable: true
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  encryption:
                    description: "Encryption of the archive. Default: none."
                    nullable: true
                    properties:
                      secretName:
                        description: |-
                          Name of the Secret whose key `keys` holds one 32-byte key per line, in base64 or
                          hexadecimal. The first encrypts, and all decrypt. Keep a copy outside Kubernetes: the
                          archive cannot be restored without it.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - secretName
                    type: object
                  endpoint:
                    description: "URL of the server, as in `https://s3.example.com:9000`. Default: the cloud provider's."
                    maxLength: 300
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be http://HOST or https://HOST, with an optional port and no path
                      rule: >-
                        self.matches(r'^https?://([A-Za-z0-9][-A-Za-z0-9.]*|\[[0-9A-Fa-f:.]+\])(:([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?/?$')
                  interval:
                    description: |-
                      Time between uploads, from `1s` to `1h`. If all volumes are lost, about one interval of
                      writes is lost. Default: `5s`.
                    maxLength: 32
                    nullable: true
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|[smhdw]))*$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration from 1s to 1h, as in 5s
                      rule: >-
                        self.matches('^([0-9.]+(ms|[smh]))+$') && duration(self) >= duration('1s') &&
                        duration(self) <= duration('1h')
                  onDelete:
                    description: >-
                      Deprecated, and rejected if true. Deleting a cluster does not delete its
                      archive.
                    nullable: true
                    type: boolean
                  region:
                    description: Region of an S3 bucket.
                    maxLength: 64
                    nullable: true
                    pattern: ^[-A-Za-z0-9_]+$
                    type: string
                  retention:
                    description: |-
                      How far back the cluster can be restored, in hours, days or weeks, as in `36h` or `4w`. `0`
                      deletes nothing, and needs no permission to delete. Default: `7d`.
                    maxLength: 32
                    pattern: ^(0|([1-9][0-9]{0,4}[hdw])+)$
                    x-kubernetes-preserve-unknown-fields: true
                  schedule:
                    description: Deprecated and rejected. Backup is continuous; set `url`.
                    maxLength: 128
                    nullable: true
                    type: string
                  suspend:
                    description: Deprecated, and rejected if it is true while `url` is set.
                    nullable: true
                    type: boolean
                  url:
                    description: |-
                      URL of the archive: `s3://BUCKET/PATH`, `gs://BUCKET/PATH`, `az://CONTAINER/PATH`, or
                      `file:///PATH` on a volume of `extraVolumes` that all members share. Default: no backup.
                    maxLength: 512
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be s3://BUCKET/PATH, gs://BUCKET/PATH, az://CONTAINER/PATH or file:///PATH
                      rule: >-
                        self.matches(r'^((s3|gs|az)://[A-Za-z0-9][-A-Za-z0-9._]*|file:///[.]*[^/.?#$\s][^/?#$\s]*)(/[.]*[^/.?#$\s][^/?#$\s]*)*/?$')
                    - message: must not end in kept/NAME, which is a kept snapshot of an archive
                      rule: "!self.matches('://.*/kept/[^/]+/?$')"
                  verifySchedule:
                    description: |-
                      Cron schedule of the CronJob `<name>-verify`, which restores the archive into a temporary
                      directory. `""` disables it. Default: `17 3 * * *`.
                    maxLength: 128
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a cron schedule with five fields, as in '17 3 * * *', or '' for none
                      rule: >-
                        self.matches(r'^(@(yearly|monthly|weekly|daily|hourly)|[-0-9A-Za-z*/,?]+(
                        [-0-9A-Za-z*/,?]+){4})?$')
                type: object
                x-kubernetes-validations:
                - message: a bucket needs exactly one of credentials.secretName and credentials.ambient
                  rule: "!has(self.url) || self.url.startsWith('file://') || (has(self.credentials) && has(self.credentials.secretName) != (has(self.credentials.ambient) && self.credentials.ambient))"
                - message: >-
                    endpoint, region, caSecretName and credentials have no effect with file://;
                    remove them
                  rule: "!has(self.url) || !self.url.startsWith('file://') || !(has(self.endpoint) || has(self.region) || has(self.caSecretName) || has(self.credentials))"
                - message: region applies only to s3://; remove it
                  rule: "!has(self.url) || !has(self.region) || !self.url.matches('^(gs|az):')"
                - message: >-
                    schedule and onDelete are not supported, because backup is continuous; remove
                    them, and set url and credentials
                  rule: "!has(self.schedule) && !(has(self.onDelete) && self.onDelete)"
                - message: destination and suspend cannot be combined with url; remove them
                  rule: "!has(self.url) || !(has(self.destination) || (has(self.suspend) && self.suspend))"
                - message: url is required; set it, or remove the whole section
                  rule: >-
                    has(self.url) || !(has(self.endpoint) || has(self.region) ||
                    has(self.caSecretName) || has(self.credentials) || has(self.encryption) || has(self.interval) ||
                    has(self.verifySchedule))
              bootstrap:
                description: |-
                  How the cluster is created. Exactly one field must be set. It has no effect once the
                  cluster exists. Default: `new`.
                nullable: true
                properties:
                  adopt:
                    description: Create the cluster from the retained volumes of a deleted one.
                    nullable: true
                    properties:
                      clusterUUID:
                        description: |-
                          UUID of the deleted cluster. Data of any other cluster is rejected. Default: the UUID that
                          is stored on the volumes.
                        maxLength: 36
                        nullable: true
                        pattern: ^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$
                        type: string
                    type: object
                  new:
                    description: Create a new, empty cluster.
                    nullable: true
                    type: object
                  restore:
                    description: |-
                      Create the cluster from a backup, or run a standby. It can be corrected while
                      `status.bootstrap.state` is `Pending`, and is ignored once the cluster exists.
                    nullable: true
                    properties:
                      at:
                        description: |-
                          Revision or RFC 3339 time to restore, as in `2026-01-31T14:30:00Z`. Default: the end of the
                          archive.
                        maxLength: 64
                        minimum: 1.0
                        nullable: true
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: must be a revision, or a time as in 2026-01-31T14:30:00Z
                          rule: >-
                            type(self) == int ||
                            self.matches(r'^([1-9][0-9]{0,17}|[0-9]{4}-[01][0-9]-[0-3][0-9][T ][0-2][0-9]:[0-5][0-9]:[0-5][0-9]([.][0-9]{1,9})?(Z| UTC|
                            ?[+-][0-9]{2}:[0-9]{2}))$')
                      caSecretName:
                        description: |-
                          Name of the Secret whose key `ca.crt` holds CAs that are trusted in addition to the public
                          ones.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      credentials:
                        description: |-
                          Credentials for the bucket. Exactly one field must be set. Required unless the URL starts
                          with `file://`.
                        nullable: true
                        properties:
                          ambient:
                            description: Use the workload identity of the pod. See `spec.serviceAccountName`.
                            type: boolean
                          secretName:
                            description: |-
                              Name of the Secret with the keys `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, or
                              `GOOGLE_SERVICE_ACCOUNT_KEY`, or `AZURE_STORAGE_ACCOUNT_NAME` with
                              `AZURE_STORAGE_ACCOUNT_KEY` or `AZURE_STORAGE_SAS_KEY`. Changing its content restarts no
                              member.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                        type: object
                      encryption:
                        description: "Encryption of the archive. Default: none."
                        nullable: true
                        properties:
                          secretName:
                            description: |-
                              Name of the Secret whose key `keys` holds one 32-byte key per line, in base64 or
                              hexadecimal. The first encrypts, and all decrypt. Keep a copy outside Kubernetes: the
                              archive cannot be restored without it.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - secretName
                        type: object
                      endpoint:
                        description: "URL of the server, as in `https://s3.example.com:9000`. Default: the cloud provider's."
                        maxLength: 300
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: must be http://HOST or https://HOST, with an optional port and no path
                          rule: >-
                            self.matches(r'^https?://([A-Za-z0-9][-A-Za-z0-9.]*|\[[0-9A-Fa-f:.]+\])(:([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?/?$')
                      follow:
                        default: false
                        description: |-
                          Run a standby: one pod that applies new changes from the archive and serves no clients.
                          Setting it to false promotes the standby.
                        type: boolean
                      ifEmpty:
                        default: Fail
                        description: |-
                          Action when the archive can be listed and is empty: `Fail` waits, and `New` creates an empty
                          cluster. Default: `Fail`.
                        enum:
                        - Fail
                        - New
                        type: string
                      minRevision:
                        description: |-
                          Highest revision that clients have seen, if the backup cannot know it. The new cluster
                          starts above it. Needed only for a revision that is ahead of the clock or has over 14
                          digits.
                        format: int64
                        maximum: 4503599627370495.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                      region:
                        description: Region of an S3 bucket.
                        maxLength: 64
                        nullable: true
                        pattern: ^[-A-Za-z0-9_]+$
                        type: string
                      timeline:
                        description: >-
                          Timeline to restore, or a unique prefix of its name. Needed only if several
                          timelines fit.
                        maxLength: 128
                        minLength: 1
                        nullable: true
                        type: string
                      url:
                        description: |-
                          URL of an archive, of a kept snapshot (`ARCHIVE/kept/NAME`), or of a snapshot file of
                          Quorate or etcd. Required. It may be the same as `spec.backup.url`.
                        maxLength: 512
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: must be s3://BUCKET/PATH, gs://BUCKET/PATH, az://CONTAINER/PATH or file:///PATH
                          rule: >-
                            self.matches(r'^((s3|gs|az)://[A-Za-z0-9][-A-Za-z0-9._]*|file:///[.]*[^/.?#$\s][^/?#$\s]*)(/[.]*[^/.?#$\s][^/?#$\s]*)*/?$')
                    type: object
                    x-kubernetes-validations:
                    - message: a bucket needs exactly one of credentials.secretName and credentials.ambient
                      rule: "!has(self.url) || self.url.startsWith('file://') || (has(self.credentials) && has(self.credentials.secretName) != (has(self.credentials.ambient) && self.credentials.ambient))"
                    - message: >-
                        endpoint, region, caSecretName and credentials have no effect with file://;
                        remove them
                      rule: "!has(self.url) || !self.url.startsWith('file://') || !(has(self.endpoint) || has(self.region) || has(self.caSecretName) || has(self.credentials))"
                    - message: region applies only to s3://; remove it
                      rule: "!has(self.url) || !has(self.region) || !self.url.matches('^(gs|az):')"
                    - message: url is required; set it, or remove the whole section
                      rule: has(self.url)
                    - message: a standby follows the end of the archive; remove at or follow
                      rule: "!(self.follow && has(self.at))"
                    - message: >-
                        ifEmpty New cannot be combined with at, timeline, minRevision or follow, which
                        expect data; remove one
                      rule: >-
                        self.ifEmpty != 'New' || !(self.follow || has(self.at) || has(self.timeline) ||
                        has(self.minRevision))
                  switch:
                    description: |-
                      Create the cluster as a mirror of a running etcd, and then take over its clients. Remove it
                      after that, once etcd is stopped.
                    nullable: true
                    properties:
                      deadline:
                        default: 2s
                        description: "Longest time for which the clients wait during an attempt, from `100ms` to `15s`. Default: `2s`."
                        maxLength: 16
                        type: string
                      endpoints:
                        description: |-
                          Client URL of each etcd member. Do not name a load-balanced Service, because a fenced etcd
                          is not ready.
                        items:
                          maxLength: 512
                          type: string
                        maxItems: 32
                        minItems: 1
                        type: array
                      finish:
                        description: >-
                          Each new value makes one attempt to take over. Set it when all clients use this
                          cluster.
                        maxLength: 64
                        minLength: 1
                        nullable: true
                        type: string
                      ignoreDirectClients:
                        default: false
                        description: >-
                          Take over although clients are connected to etcd directly, or that cannot be
                          checked.
                        type: boolean
                      secretName:
                        description: |-
                          Secret with the credentials for etcd: `ca.crt` with TLS, `tls.crt` and `tls.key` if
                          `tls.client.clientAuth` is `Required`, and `password` with `user`.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      user:
                        description: etcd user with the role `root`. Needed only if etcd has auth enabled.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - endpoints
                    type: object
                type: object
                x-kubernetes-validations:
                - message: set exactly one of new, adopt, restore, switch
                  rule: "[has(self.new), has(self.restore), has(self.adopt), has(self.switch)].filter(x, x).size() == 1"
              clientSecrets:
                description: |-
                  Copies of the Secret `<name>-client-credentials` in the formats that hosted control planes
                  expect, updated when certificates are renewed. Needs `tls.client.mode: OperatorManaged`.
                items:
                  description: Credentials for one consumer.
                  properties:
                    format:
                      description: |-
                        Format of the Secret: `HyperShift`, `VCluster`, `ClusterAPI` or `Kamaji`. `Kamaji` includes
                        the key of the client CA, so its holder can authenticate as any user.
                      enum:
                      - Kamaji
                      - HyperShift
                      - VCluster
                      - ClusterAPI
                      type: string
                    name:
                      description: |-
                        Name of the Secret. For `ClusterAPI`, the name of the Cluster: its Secrets are
                        `<name>-etcd` and `<name>-apiserver-etcd-client`.
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                  required:
                  - format
                  - name
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              clusterDomain:
                description: |-
                  DNS domain of the Kubernetes cluster, as in `cluster.local`. Immutable. Default: the domain
                  of the operator when the cluster was created. Without one, addresses end in `.svc`.
                maxLength: 253
                nullable: true
                type: string
              config:
                additionalProperties:
                  maxLength: 1024
                  type: string
                description: |-
                  Flags of `quorate node`, by name without leading dashes. Flags that the operator sets are
                  refused. A change of `log-level` restarts no member; any other is a rolling update.
                maxProperties: 64
                type: object
                x-kubernetes-validations:
                - message: contains a flag that is set by the operator; remove it
                  rule: "!self.exists(k, k.matches('^(experimental-)?(admin-cert-allowed-cn|admin-cert-file|admin-key-file|admin-trusted-ca-file|admin-url|advertise-client-urls|cert-file|client-cert-auth|client-cert-optional|client-plaintext|data-dir|epoch|initial-advertise-peer-urls|initial-cluster|initial-cluster-state|key-file|listen-admin|listen-client-urls|listen-metrics-urls|listen-peer-urls|name|peer-cert-allowed-cn|peer-cert-file|peer-key-file|peer-trusted-ca-file|settings-file|trusted-ca-file)$'))"
                - message: use spec.autoCompaction, spec.quotaBackendBytes, spec.console or spec.backup
                  rule: "!self.exists(k, k.matches('^(experimental-)?(auto-compaction-mode|auto-compaction-retention|backup-ambient-credentials|backup-ca-file|backup-credentials|backup-endpoint|backup-interval|backup-key-file|backup-region|backup-retention|backup-url|console|quota-backend-bytes|switch-from)$'))"
              console:
                default: Enabled
                description: |-
                  The web console at `/console/` of the client port: `Enabled`, `ReadOnly` or `Disabled`. A
                  change restarts no member. Default: `Enabled`.
                enum:
                - Enabled
                - ReadOnly
                - Disabled
                type: string
              containerSecurityContext:
                description: |-
                  Fields that replace those of the default container security context, which meets the
                  restricted Pod Security Standard.
                nullable: true
                properties:
                  allowPrivilegeEscalation:
                    type: boolean
                  appArmorProfile:
                    properties:
                      localhostProfile:
                        maxLength: 1024
                        type: string
                      type:
                        maxLength: 1024
                        type: string
                    required:
                    - type
                    type: object
                  capabilities:
                    properties:
                      add:
                        items:
                          maxLength: 1024
                          type: string
                        maxItems: 64
                        type: array
                      drop:
                        items:
                          maxLength: 1024
                          type: string
                        maxItems: 64
                        type: array
                    type: object
                  privileged:
                    type: boolean
                  procMount:
                    maxLength: 1024
                    type: string
                  readOnlyRootFilesystem:
                    type: boolean
                  runAsGroup:
                    format: int64
                    type: integer
                  runAsNonRoot:
                    type: boolean
                  runAsUser:
                    format: int64
                    type: integer
                  seLinuxOptions:
                    properties:
                      level:
                        maxLength: 1024
                        type: string
                      role:
                        maxLength: 1024
                        type: string
                      type:
                        maxLength: 1024
                        type: string
                      user:
                        maxLength: 1024
                        type: string
                    type: object
                  seccompProfile:
                    properties:
                      localhostProfile:
                        maxLength: 1024
                        type: string
                      type:
                        maxLength: 1024
                        type: string
                    required:
                    - type
                    type: object
                  windowsOptions:
                    properties:
                      gmsaCredentialSpec:
                        maxLength: 1024
                        type: string
                      gmsaCredentialSpecName:
                        maxLength: 1024
                        type: string
                      hostProcess:
                        type: boolean
                      runAsUserName:
                        maxLength: 1024
                        type: string
                    type: object
                type: object
              env:
                description: |-
                  Environment variables of the members' containers. `POD_NAME` and names that start with
                  `QUORATE_` are reserved.
                items:
                  properties:
                    name:
                      maxLength: 1024
                      type: string
                    value:
                      maxLength: 1024
                      type: string
                    valueFrom:
                      properties:
                        configMapKeyRef:
                          properties:
                            key:
                              maxLength: 1024
                              type: string
                            name:
                              maxLength: 1024
                              type: string
                            optional:
                              type: boolean
                          required:
                          - key
                          - name
                          type: object
                        fieldRef:
                          properties:
                            apiVersion:
                              maxLength: 1024
                              type: string
                            fieldPath:
                              maxLength: 1024
                              type: string
                          required:
                          - fieldPath
                          type: object
                        fileKeyRef:
                          properties:
                            key:
                              maxLength: 1024
                              type: string
                            optional:
                              type: boolean
                            path:
                              maxLength: 1024
                              type: string
                            volumeName:
                              maxLength: 1024
                              type: string
                          required:
                          - key
                          - path
                          - volumeName
                          type: object
                        resourceFieldRef:
                          properties:
                            containerName:
                              maxLength: 1024
                              type: string
                            divisor:
                              nullable: true
                              x-kubernetes-int-or-string: true
                            resource:
                              maxLength: 1024
                              type: string
                          required:
                          - resource
                          type: object
                        secretKeyRef:
                          properties:
                            key:
                              maxLength: 1024
                              type: string
                            name:
                              maxLength: 1024
                              type: string
                            optional:
                              type: boolean
                          required:
                          - key
                          - name
                          type: object
                      type: object
                  required:
                  - name
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-validations:
                - message: >-
                    the operator reserves POD_NAME, the prefix QUORATE_, and the ETCD_ variables of
                    the flags that it sets
                  rule: "!self.exists(v, v.name.matches('^(POD_NAME$|QUORATE_|ETCD_(EXPERIMENTAL_)?(ADMIN_CERT_ALLOWED_CN|ADMIN_CERT_FILE|ADMIN_KEY_FILE|ADMIN_TRUSTED_CA_FILE|ADMIN_URL|ADVERTISE_CLIENT_URLS|CERT_FILE|CLIENT_CERT_AUTH|CLIENT_CERT_OPTIONAL|CLIENT_PLAINTEXT|DATA_DIR|EPOCH|INITIAL_ADVERTISE_PEER_URLS|INITIAL_CLUSTER|INITIAL_CLUSTER_STATE|KEY_FILE|LISTEN_ADMIN|LISTEN_CLIENT_URLS|LISTEN_METRICS_URLS|LISTEN_PEER_URLS|NAME|PEER_CERT_ALLOWED_CN|PEER_CERT_FILE|PEER_KEY_FILE|PEER_TRUSTED_CA_FILE|SETTINGS_FILE|TRUSTED_CA_FILE|AUTO_COMPACTION_MODE|AUTO_COMPACTION_RETENTION|BACKUP_AMBIENT_CREDENTIALS|BACKUP_CA_FILE|BACKUP_CREDENTIALS|BACKUP_ENDPOINT|BACKUP_INTERVAL|BACKUP_KEY_FILE|BACKUP_REGION|BACKUP_RETENTION|BACKUP_URL|CONSOLE|QUOTA_BACKEND_BYTES|SWITCH_FROM|LOG_FORMAT|MANAGED)$)'))"
              extraVolumes:
                description: Additional volumes of the members' pods.
                items:
                  description: An additional volume of the members' pods.
                  properties:
                    mountPath:
                      description: |-
                        Path at which the member's container mounts the volume. Default: only init containers and
                        sidecars mount it.
                      maxLength: 512
                      minLength: 1
                      nullable: true
                      pattern: ^(/[^/]+)+$
                      type: string
                    readOnly:
                      default: false
                      description: Mount the volume read-only.
                      type: boolean
                    volume:
                      description: The volume.
                      properties:
                        awsElasticBlockStore:
                          properties:
                            fsType:
                              maxLength: 1024
                              type: string
                            partition:
                              format: int32
                              type: integer
                            readOnly:
                              type: boolean
                            volumeID:
                              maxLength: 1024
                              type: string
                          required:
                          - volumeID
                          type: object
                        azureDisk:
                          properties:
                            cachingMode:
                              maxLength: 1024
                              type: string
                            diskName:
                              maxLength: 1024
                              type: string
                            diskURI:
                              maxLength: 1024
                              type: string
                            fsType:
                              maxLength: 1024
                              type: string
                            kind:
                              maxLength: 1024
                              type: string
                            readOnly:
                              type: boolean
                          required:
                          - diskName
                          - diskURI
                          type: object
                        azureFile:
                          properties:
                            readOnly:
                              type: boolean
                            secretName:
                              maxLength: 1024
                              type: string
                            shareName:
                              maxLength: 1024
                              type: string
                          required:
                          - secretName
                          - shareName
                          type: object
                        cephfs:
                          properties:
                            monitors:
                              items:
                                maxLength: 1024
                                type: string
                              maxItems: 64
                              type: array
                            path:
                              maxLength: 1024
                              type: string
                            readOnly:
                              type: boolean
                            secretFile:
                              maxLength: 1024
                              type: string
                            secretRef:
                              properties:
                                name:
                                  maxLength: 1024
                                  type: string
                              required:
                              - name
                              type: object
                            user:
                              maxLength: 1024
                              type: string
                          required:
                          - monitors
                          type: object
                        cinder:
                          properties:
                            fsType:
                              maxLength: 1024
                              type: string
                            readOnly:
                              type: boolean
                            secretRef:
                              properties:
                                name:
                                  maxLength: 1024
                                  type: string
                              required:
                              - name
                              type: object
                            volumeID:
                              maxLength: 1024
                              type: string
                          required:
                          - volumeID
                          type: object
                        configMap:
                          properties:
                            defaultMode:
                              format: int32
                              type: integer
                            items:
                              items:
                                properties:
                                  key:
                                    maxLength: 1024
                                    type: string
                                  mode:
                                    format: int32
                                    type: integer
                                  path:
                                    maxLength: 1024
                                    type: string
                                required:
                                - key
                                - path
                                type: object
                              maxItems: 64
                              type: array
                            name:
                              maxLength: 1024
                              type: string
                            optional:
                              type: boolean
                          required:
                          - name
                          type: object
                        csi:
                          properties:
                            driver:
                              maxLength: 1024
                              type: string
                            fsType:
                              maxLength: 1024
                              type: string
                            nodePublishSecretRef:
                              properties:
                                name:
                                  maxLength: 1024
                                  type: string
                              required:
                              - name
                              type: object
                            readOnly:
                              type: boolean
                            volumeAttributes:
                              additionalProperties:
                                maxLength: 1024
                                type: string
                              maxProperties: 64
                              type: object
                          required:
                          - driver
                          type: object
                        downwardAPI:
                          properties:
                            defaultMode:
                              format: int32
                              type: integer
                            items:
                              items:
                                properties:
                                  fieldRef:
                                    properties:
                                      apiVersion:
                                        maxLength: 1024
                                        type: string
                                      fieldPath:
                                        maxLength: 1024
                                        type: string
                                    required:
                                    - fieldPath
                                    type: object
                                  mode:
                                    format: int32
                                    type: integer
                                  path:
                                    maxLength: 1024
                                    type: string
                                  resourceFieldRef:
                                    properties:
                                      containerName:
                                        maxLength: 1024
                                        type: string
                                      divisor:
                                        nullable: true
                                        x-kubernetes-int-or-string: true
                                      resource:
                                        maxLength: 1024
                                        type: string
                                    required:
                                    - resource
                                    type: object
                                required:
                                - path
                                type: object
                              maxItems: 64
                              type: array
                          type: object
                        emptyDir:
                          properties:
                            medium:
                              maxLength: 1024
                              type: string
                            sizeLimit:
                              nullable: true
                              x-kubernetes-int-or-string: true
                          type: object
                        ephemeral:
                          properties:
                            volumeClaimTemplate:
                              properties:
                                metadata:
                                  properties:
                                    annotations:
                                      additionalProperties:
                                        maxLength: 1024
                                        type: string
                                      maxProperties: 64
                                      type: object
                                    creationTimestamp:
                                      format: date-time
                                      maxLength: 1024
                                      type: string
                                    deletionGracePeriodSeconds:
                                      format: int64
                                      type: integer
                                    deletionTimestamp:
                                      format: date-time
                                      maxLength: 1024
                                      type: string
                                    finalizers:
                                      items:
                                        maxLength: 1024
                                        type: string
                                      maxItems: 64
                                      type: array
                                    generateName:
                                      maxLength: 1024
                                      type: string
                                    generation:
                                      format: int64
                                      type: integer
                                    labels:
                                      additionalProperties:
                                        maxLength: 1024
                                        type: string
                                      maxProperties: 64
                                      type: object
                                    managedFields:
                                      items:
                                        properties:
                                          apiVersion:
                                            maxLength: 1024
                                            type: string
                                          fieldsType:
                                            maxLength: 1024
                                            type: string
                                          fieldsV1:
                                            type: object
                                          manager:
                                            maxLength: 1024
                                            type: string
                                          operation:
                                            maxLength: 1024
                                            type: string
                                          subresource:
                                            maxLength: 1024
                                            type: string
                                          time:
                                            format: date-time
                                            maxLength: 1024
                                            type: string
                                        type: object
                                      maxItems: 64
                                      type: array
                                    name:
                                      maxLength: 1024
                                      type: string
                                    namespace:
                                      maxLength: 1024
                                      type: string
                                    ownerReferences:
                                      items:
                                        properties:
                                          apiVersion:
                                            maxLength: 1024
                                            type: string
                                          blockOwnerDeletion:
                                            type: boolean
                                          controller:
                                            type: boolean
                                          kind:
                                            maxLength: 1024
                                            type: string
                                          name:
                                            maxLength: 1024
                                            type: string
                                          uid:
                                            maxLength: 1024
                                            type: string
                                        required:
                                        - apiVersion
                                        - kind
                                        - name
                                        - uid
                                        type: object
                                      maxItems: 64
                                      type: array
                                    resourceVersion:
                                      maxLength: 1024
                                      type: string
                                    selfLink:
                                      maxLength: 1024
                                      type: string
                                    uid:
                                      maxLength: 1024
                                      type: string
                                  type: object
                                spec:
                                  properties:
                                    accessModes:
                                      items:
                                        maxLength: 1024
                                        type: string
                                      maxItems: 64
                                      type: array
                                    dataSource:
                                      properties:
                                        apiGroup:
                                          maxLength: 1024
                                          type: string
                                        kind:
                                          maxLength: 1024
                                          type: string
                                        name:
                                          maxLength: 1024
                                          type: string
                                      required:
                                      - kind
                                      - name
                                      type: object
                                    dataSourceRef:
                                      properties:
                                        apiGroup:
                                          maxLength: 1024
                                          type: string
                                        kind:
                                          maxLength: 1024
                                          type: string
                                        name:
                                          maxLength: 1024
                                          type: string
                                        namespace:
                                          maxLength: 1024
                                          type: string
                                      required:
                                      - kind
                                      - name
                                      type: object
                                    resources:
                                      properties:
                                        limits:
                                          additionalProperties:
                                            pattern: ^[+]?([0-9]+[.]?[0-9]*|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$
                                            x-kubernetes-int-or-string: true
                                          maxProperties: 64
                                          type: object
                                        requests:
                                          additionalProperties:
                                            pattern: ^[+]?([0-9]+[.]?[0-9]*|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$
                                            x-kubernetes-int-or-string: true
                                          maxProperties: 64
                                          type: object
                                      type: object
                                    selector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                maxLength: 1024
                                                type: string
                                              operator:
                                                maxLength: 1024
                                                type: string
                                              values:
                                                items:
                                                  maxLength: 1024
                                                  type: string
                                                maxItems: 64
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 64
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            maxLength: 1024
                                            type: string
                                          maxProperties: 64
                                          type: object
                                      type: object
                                    storageClassName:
                                      maxLength: 1024
                                      type: string
                                    volumeAttributesClassName:
                                      maxLength: 1024
                                      type: string
                                    volumeMode:
                                      maxLength: 1024
                                      type: string
                                    volumeName:
                                      maxLength: 1024
                                      type: string
                                  type: object
                              required:
                              - spec
                              type: object
                          type: object
                        fc:
                          properties:
                            fsType:
                              maxLength: 1024
                              type: string
                            lun:
                              format: int32
                              type: integer
                            readOnly:
                              type: boolean
                            targetWWNs:
                              items:
                                maxLength: 1024
                                type: string
                              maxItems: 64
                              type: array
                            wwids:
                              items:
                                maxLength: 1024
                                type: string
                              maxItems: 64
                              type: array
                          type: object
                        flexVolume:
                          properties:
                            driver:
                              maxLength: 1024
                              type: string
                            fsType:
                              maxLength: 1024
                              type: string
                            options:
                              additionalProperties:
                                maxLength: 1024
                                type: string
                              maxProperties: 64
                              type: object
                            readOnly:
                              type: boolean
                            secretRef:
                              properties:
                                name:
                                  maxLength: 1024
                                  type: string
                              required:
                              - name
                              type: object
                          required:
                          - driver
                          type: object
                        flocker:
                          properties:
                            datasetName:
                              maxLength: 1024
                              type: string
                            datasetUUID:
                              maxLength: 1024
                              type: string
                          type: object
                        gcePersistentDisk:
                          properties:
                            fsType:
                              maxLength: 1024
                              type: string
                            partition:
                              format: int32
                              type: integer
                            pdName:
                              maxLength: 1024
                              type: string
                            readOnly:
                              type: boolean
                          required:
                          - pdName
                          type: object
                        gitRepo:
                          properties:
                            directory:
                              maxLength: 1024
                              type: string
                            repository:
                              maxLength: 1024
                              type: string
                            revision:
                              maxLength: 1024
                              type: string
                          required:
                          - repository
                          type: object
                        glusterfs:
                          properties:
                            endpoints:
                              maxLength: 1024
                              type: string
                            path:
                              maxLength: 1024
                              type: string
                            readOnly:
                              type: boolean
                          required:
                          - endpoints
                          - path
                          type: object
                        hostPath:
                          properties:
                            path:
                              maxLength: 1024
                              type: string
                            type:
                              maxLength: 1024
                              type: string
                          required:
                          - path
                          type: object
                        image:
                          properties:
                            pullPolicy:
                              maxLength: 1024
                              type: string
                            reference:
                              maxLength: 1024
                              type: string
                          type: object
                        iscsi:
                          properties:
                            chapAuthDiscovery:
                              type: boolean
                            chapAuthSession:
                              type: boolean
                            fsType:
                              maxLength: 1024
                              type: string
                            initiatorName:
                              maxLength: 1024
                              type: string
                            iqn:
                              maxLength: 1024
                              type: string
                            iscsiInterface:
                              maxLength: 1024
                              type: string
                            lun:
                              format: int32
                              type: integer
                            portals:
                              items:
                                maxLength: 1024
                                type: string
                              maxItems: 64
                              type: array
                            readOnly:
                              type: boolean
                            secretRef:
                              properties:
                                name:
                                  maxLength: 1024
                                  type: string
                              required:
                              - name
                              type: object
                            targetPortal:
                              maxLength: 1024
                              type: string
                          required:
                          - iqn
                          - lun
                          - targetPortal
                          type: object
                        name:
                          maxLength: 1024
                          type: string
                        nfs:
                          properties:
                            path:
                              maxLength: 1024
                              type: string
                            readOnly:
                              type: boolean
                            server:
                              maxLength: 1024
                              type: string
                          required:
                          - path
                          - server
                          type: object
                        persistentVolumeClaim:
                          properties:
                            claimName:
                              maxLength: 1024
                              type: string
                            readOnly:
                              type: boolean
                          required:
                          - claimName
                          type: object
                        photonPersistentDisk:
                          properties:
                            fsType:
                              maxLength: 1024
                              type: string
                            pdID:
                              maxLength: 1024
                              type: string
                          required:
                          - pdID
                          type: object
                        portworxVolume:
                          properties:
                            fsType:
                              maxLength: 1024
                              type: string
                            readOnly:
                              type: boolean
                            volumeID:
                              maxLength: 1024
                              type: string
                          required:
                          - volumeID
                          type: object
                        projected:
                          properties:
                            defaultMode:
                              format: int32
                              type: integer
                            sources:
                              items:
                                properties:
                                  clusterTrustBundle:
                                    properties:
                                      labelSelector:
                                        properties:
                                          matchExpressions:
                                            items:
                                              properties:
                                                key:
                                                  maxLength: 1024
                                                  type: string
                                                operator:
                                                  maxLength: 1024
                                                  type: string
                                                values:
                                                  items:
                                                    maxLength: 1024
                                                    type: string
                                                  maxItems: 64
                                                  type: array
                                              required:
                                              - key
                                              - operator
                                              type: object
                                            maxItems: 64
                                            type: array
                                          matchLabels:
                                            additionalProperties:
                                              maxLength: 1024
                                              type: string
                                            maxProperties: 64
                                            type: object
                                        type: object
                                      name:
                                        maxLength: 1024
                                        type: string
                                      optional:
                                        type: boolean
                                      path:
                                        maxLength: 1024
                                        type: string
                                      signerName:
                                        maxLength: 1024
                                        type: string
                                    required:
                                    - path
                                    type: object
                                  configMap:
                                    properties:
                                      items:
                                        items:
                                          properties:
                                            key:
                                              maxLength: 1024
                                              type: string
                                            mode:
                                              format: int32
                                              type: integer
                                            path:
                                              maxLength: 1024
                                              type: string
                                          required:
                                          - key
                                          - path
                                          type: object
                                        maxItems: 64
                                        type: array
                                      name:
                                        maxLength: 1024
                                        type: string
                                      optional:
                                        type: boolean
                                    required:
                                    - name
                                    type: object
                                  downwardAPI:
                                    properties:
                                      items:
                                        items:
                                          properties:
                                            fieldRef:
                                              properties:
                                                apiVersion:
                                                  maxLength: 1024
                                                  type: string
                                                fieldPath:
                                                  maxLength: 1024
                                                  type: string
                                              required:
                                              - fieldPath
                                              type: object
                                            mode:
                                              format: int32
                                              type: integer
                                            path:
                                              maxLength: 1024
                                              type: string
                                            resourceFieldRef:
                                              properties:
                                                containerName:
                                                  maxLength: 1024
                                                  type: string
                                                divisor:
                                                  nullable: true
                                                  x-kubernetes-int-or-string: true
                                                resource:
                                                  maxLength: 1024
                                                  type: string
                                              required:
                                              - resource
                                              type: object
                                          required:
                                          - path
                                          type: object
                                        maxItems: 64
                                        type: array
                                    type: object
                                  podCertificate:
                                    properties:
                                      certificateChainPath:
                                        maxLength: 1024
                                        type: string
                                      credentialBundlePath:
                                        maxLength: 1024
                                        type: string
                                      keyPath:
                                        maxLength: 1024
                                        type: string
                                      keyType:
                                        maxLength: 1024
                                        type: string
                                      maxExpirationSeconds:
                                        format: int32
                                        type: integer
                                      signerName:
                                        maxLength: 1024
                                        type: string
                                    required:
                                    - keyType
                                    - signerName
                                    type: object
                                  secret:
                                    properties:
                                      items:
                                        items:
                                          properties:
                                            key:
                                              maxLength: 1024
                                              type: string
                                            mode:
                                              format: int32
                                              type: integer
                                            path:
                                              maxLength: 1024
                                              type: string
                                          required:
                                          - key
                                          - path
                                          type: object
                                        maxItems: 64
                                        type: array
                                      name:
                                        maxLength: 1024
                                        type: string
                                      optional:
                                        type: boolean
                                    required:
                                    - name
                                    type: object
                                  serviceAccountToken:
                                    properties:
                                      audience:
                                        maxLength: 1024
                                        type: string
                                      expirationSeconds:
                                        format: int64
                                        type: integer
                                      path:
                                        maxLength: 1024
                                        type: string
                                    required:
                                    - path
                                    type: object
                                type: object
                              maxItems: 64
                              type: array
                          type: object
                        quobyte:
                          properties:
                            group:
                              maxLength: 1024
                              type: string
                            readOnly:
                              type: boolean
                            registry:
                              maxLength: 1024
                              type: string
                            tenant:
                              maxLength: 1024
                              type: string
                            user:
                              maxLength: 1024
                              type: string
                            volume:
                              maxLength: 1024
                              type: string
                          required:
                          - registry
                          - volume
                          type: object
                        rbd:
                          properties:
                            fsType:
                              maxLength: 1024
                              type: string
                            image:
                              maxLength: 1024
                              type: string
                            keyring:
                              maxLength: 1024
                              type: string
                            monitors:
                              items:
                                maxLength: 1024
                                type: string
                              maxItems: 64
                              type: array
                            pool:
                              maxLength: 1024
                              type: string
                            readOnly:
                              type: boolean
                            secretRef:
                              properties:
                                name:
                                  maxLength: 1024
                                  type: string
                              required:
                              - name
                              type: object
                            user:
                              maxLength: 1024
                              type: string
                          required:
                          - image
                          - monitors
                          type: object
                        scaleIO:
                          properties:
                            fsType:
                              maxLength: 1024
                              type: string
                            gateway:
                              maxLength: 1024
                              type: string
                            protectionDomain:
                              maxLength: 1024
                              type: string
                            readOnly:
                              type: boolean
                            secretRef:
                              properties:
                                name:
                                  maxLength: 1024
                                  type: string
                              required:
                              - name
                              type: object
                            sslEnabled:
                              type: boolean
                            storageMode:
                              maxLength: 1024
                              type: string
                            storagePool:
                              maxLength: 1024
                              type: string
                            system:
                              maxLength: 1024
                              type: string
                            volumeName:
                              maxLength: 1024
                              type: string
                          required:
                          - gateway
                          - secretRef
                          - system
                          type: object
                        secret:
                          properties:
                            defaultMode:
                              format: int32
                              type: integer
                            items:
                              items:
                                properties:
                                  key:
                                    maxLength: 1024
                                    type: string
                                  mode:
                                    format: int32
                                    type: integer
                                  path:
                                    maxLength: 1024
                                    type: string
                                required:
                                - key
                                - path
                                type: object
                              maxItems: 64
                              type: array
                            optional:
                              type: boolean
                            secretName:
                              maxLength: 1024
                              type: string
                          type: object
                        storageos:
                          properties:
                            fsType:
                              maxLength: 1024
                              type: string
                            readOnly:
                              type: boolean
                            secretRef:
                              properties:
                                name:
                                  maxLength: 1024
                                  type: string
                              required:
                              - name
                              type: object
                            volumeName:
                              maxLength: 1024
                              type: string
                            volumeNamespace:
                              maxLength: 1024
                              type: string
                          type: object
                        vsphereVolume:
                          properties:
                            fsType:
                              maxLength: 1024
                              type: string
                            storagePolicyID:
                              maxLength: 1024
                              type: string
                            storagePolicyName:
                              maxLength: 1024
                              type: string
                            volumePath:
                              maxLength: 1024
                              type: string
                          required:
                          - volumePath
                          type: object
                      required:
                      - name
                      type: object
                  required:
                  - volume
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-validations:
                - message: >-
                    must be a normalized path outside /var/lib/quorate and /etc/quorate; mount it
                    elsewhere
                  rule: "!self.exists(v, has(v.mountPath) && v.mountPath.matches('^/(var/lib|etc)/quorate(/|$)|/[.][.]?(/|$)'))"
                - message: readOnly has no effect without mountPath
                  rule: self.all(v, has(v.mountPath) || !has(v.readOnly) || !v.readOnly)
                - message: >-
                    each volume needs a unique name other than data, quorate-settings, tls-admin,
                    tls-client, tls-peer
                  rule: >-
                    self.all(v, !(v.volume.name in
                    ['data','quorate-settings','tls-admin','tls-client','tls-peer']) && self.exists_one(w, w.volume.name == v.volume.name))
              hibernate:
                default: false
                description: >-
                  Stop all members and keep their volumes. A change of `replicas` waits until
                  they run.
                type: boolean
              image:
                default:
                  pullPolicy: IfNotPresent
                  repository: quorate/quorate
                description: Container image of the members.
                properties:
                  digest:
                    description: Digest of the image, as in `sha256:…`. It takes precedence over the tag.
                    maxLength: 256
                    nullable: true
                    type: string
                  pullPolicy:
                    default: IfNotPresent
                    description: "When to pull the image: `IfNotPresent`, `Always` or `Never`. Default: `IfNotPresent`."
                    enum:
                    - IfNotPresent
                    - Always
                    - Never
                    type: string
                  pullSecrets:
                    description: Secrets with the credentials of the registry.
                    items:
                      description: A Secret in the same namespace.
                      properties:
                        name:
                          description: Name of the Secret.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 16
                    type: array
                  repository:
                    default: quorate/quorate
                    description: "Registry and repository, without tag. Default: `quorate/quorate`."
                    maxLength: 512
                    minLength: 1
                    type: string
                  tag:
                    description: "Tag of the image. Default: `spec.version`."
                    maxLength: 128
                    nullable: true
                    type: string
                type: object
                x-kubernetes-validations:
                - message: >-
                    repository must not contain a tag or a digest; use spec.image.tag or
                    spec.image.digest
                  rule: "!self.repository.contains('@') && (has(self.digest) || !self.repository.matches(':[^/]*$'))"
              initContainers:
                description: |-
                  Containers that run to completion before the member starts. They can mount the volume
                  `data` and those of `extraVolumes`.
                items:
                  properties:
                    args:
                      items:
                        maxLength: 1024
                        type: string
                      maxItems: 64
                      type: array
                    command:
                      items:
                        maxLength: 1024
                        type: string
                      maxItems: 64
                      type: array
                    env:
                      items:
                        properties:
                          name:
                            maxLength: 1024
                            type: string
                          value:
                            maxLength: 1024
                            type: string
                          valueFrom:
                            properties:
                              configMapKeyRef:
                                properties:
                                  key:
                                    maxLength: 1024
                                    type: string
                                  name:
                                    maxLength: 1024
                                    type: string
                                  optional:
                                    type: boolean
                                required:
                                - key
                                - name
                                type: object
                              fieldRef:
                                properties:
                                  apiVersion:
                                    maxLength: 1024
                                    type: string
                                  fieldPath:
                                    maxLength: 1024
                                    type: string
                                required:
                                - fieldPath
                                type: object
                              fileKeyRef:
                                properties:
                                  key:
                                    maxLength: 1024
                                    type: string
                                  optional:
                                    type: boolean
                                  path:
                                    maxLength: 1024
                                    type: string
                                  volumeName:
                                    maxLength: 1024
                                    type: string
                                required:
                                - key
                                - path
                                - volumeName
                                type: object
                              resourceFieldRef:
                                properties:
                                  containerName:
                                    maxLength: 1024
                                    type: string
                                  divisor:
                                    nullable: true
                                    x-kubernetes-int-or-string: true
                                  resource:
                                    maxLength: 1024
                                    type: string
                                required:
                                - resource
                                type: object
                              secretKeyRef:
                                properties:
                                  key:
                                    maxLength: 1024
                                    type: string
                                  name:
                                    maxLength: 1024
                                    type: string
                                  optional:
                                    type: boolean
                                required:
                                - key
                                - name
                                type: object
                            type: object
                        required:
                        - name
                        type: object
                      maxItems: 64
                      type: array
                    envFrom:
                      items:
                        properties:
                          configMapRef:
                            properties:
                              name:
                                maxLength: 1024
                                type: string
                              optional:
                                type: boolean
                            required:
                            - name
                            type: object
                          prefix:
                            maxLength: 1024
                            type: string
                          secretRef:
                            properties:
                              name:
                                maxLength: 1024
                                type: string
                              optional:
                                type: boolean
                            required:
                            - name
                            type: object
                        type: object
                      maxItems: 64
                      type: array
                    image:
                      maxLength: 1024
                      type: string
                    imagePullPolicy:
                      maxLength: 1024
                      type: string
                    lifecycle:
                      properties:
                        postStart:
                          properties:
                            exec:
                              properties:
                                command:
                                  items:
                                    maxLength: 1024
                                    type: string
                                  maxItems: 64
                                  type: array
                              type: object
                            httpGet:
                              properties:
                                host:
                                  maxLength: 1024
                                  type: string
                                httpHeaders:
                                  items:
                                    properties:
                                      name:
                                        maxLength: 1024
                                        type: string
                                      value:
                                        maxLength: 1024
                                        type: string
                                    required:
                                    - name
                                    - value
                                    type: object
                                  maxItems: 64
                                  type: array
                                path:
                                  maxLength: 1024
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                                scheme:
                                  maxLength: 1024
                                  type: string
                              required:
                              - port
                              type: object
                            sleep:
                              properties:
                                seconds:
                                  format: int64
                                  type: integer
                              required:
                              - seconds
                              type: object
                            tcpSocket:
                              properties:
                                host:
                                  maxLength: 1024
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                              required:
                              - port
                              type: object
                          type: object
                        preStop:
                          properties:
                            exec:
                              properties:
                                command:
                                  items:
                                    maxLength: 1024
                                    type: string
                                  maxItems: 64
                                  type: array
                              type: object
                            httpGet:
                              properties:
                                host:
                                  maxLength: 1024
                                  type: string
                                httpHeaders:
                                  items:
                                    properties:
                                      name:
                                        maxLength: 1024
                                        type: string
                                      value:
                                        maxLength: 1024
                                        type: string
                                    required:
                                    - name
                                    - value
                                    type: object
                                  maxItems: 64
                                  type: array
                                path:
                                  maxLength: 1024
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                                scheme:
                                  maxLength: 1024
                                  type: string
                              required:
                              - port
                              type: object
                            sleep:
                              properties:
                                seconds:
                                  format: int64
                                  type: integer
                              required:
                              - seconds
                              type: object
                            tcpSocket:
                              properties:
                                host:
                                  maxLength: 1024
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                              required:
                              - port
                              type: object
                          type: object
                        stopSignal:
                          maxLength: 1024
                          type: string
                      type: object
                    livenessProbe:
                      properties:
                        exec:
                          properties:
                            command:
                              items:
                                maxLength: 1024
                                type: string
                              maxItems: 64
                              type: array
                          type: object
                        failureThreshold:
                          format: int32
                          type: integer
                        grpc:
                          properties:
                            port:
                              format: int32
                              type: integer
                            service:
                              maxLength: 1024
                              type: string
                          required:
                          - port
                          type: object
                        httpGet:
                          properties:
                            host:
                              maxLength: 1024
                              type: string
                            httpHeaders:
                              items:
                                properties:
                                  name:
                                    maxLength: 1024
                                    type: string
                                  value:
                                    maxLength: 1024
                                    type: string
                                required:
                                - name
                                - value
                                type: object
                              maxItems: 64
                              type: array
                            path:
                              maxLength: 1024
                              type: string
                            port:
                              x-kubernetes-int-or-string: true
                            scheme:
                              maxLength: 1024
                              type: string
                          required:
                          - port
                          type: object
                        initialDelaySeconds:
                          format: int32
                          type: integer
                        periodSeconds:
                          format: int32
                          type: integer
                        successThreshold:
                          format: int32
                          type: integer
                        tcpSocket:
                          properties:
                            host:
                              maxLength: 1024
                              type: string
                            port:
                              x-kubernetes-int-or-string: true
                          required:
                          - port
                          type: object
                        terminationGracePeriodSeconds:
                          format: int64
                          type: integer
                        timeoutSeconds:
                          format: int32
                          type: integer
                      type: object
                    name:
                      maxLength: 1024
                      pattern: ^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$
                      type: string
                    ports:
                      items:
                        properties:
                          containerPort:
                            format: int32
                            type: integer
                          hostIP:
                            maxLength: 1024
                            type: string
                          hostPort:
                            format: int32
                            type: integer
                          name:
                            maxLength: 1024
                            type: string
                          protocol:
                            maxLength: 1024
                            type: string
                        required:
                        - containerPort
                        type: object
                      maxItems: 64
                      type: array
                    readinessProbe:
                      properties:
                        exec:
                          properties:
                            command:
                              items:
                                maxLength: 1024
                                type: string
                              maxItems: 64
                              type: array
                          type: object
                        failureThreshold:
                          format: int32
                          type: integer
                        grpc:
                          properties:
                            port:
                              format: int32
                              type: integer
                            service:
                              maxLength: 1024
                              type: string
                          required:
                          - port
                          type: object
                        httpGet:
                          properties:
                            host:
                              maxLength: 1024
                              type: string
                            httpHeaders:
                              items:
                                properties:
                                  name:
                                    maxLength: 1024
                                    type: string
                                  value:
                                    maxLength: 1024
                                    type: string
                                required:
                                - name
                                - value
                                type: object
                              maxItems: 64
                              type: array
                            path:
                              maxLength: 1024
                              type: string
                            port:
                              x-kubernetes-int-or-string: true
                            scheme:
                              maxLength: 1024
                              type: string
                          required:
                          - port
                          type: object
                        initialDelaySeconds:
                          format: int32
                          type: integer
                        periodSeconds:
                          format: int32
                          type: integer
                        successThreshold:
                          format: int32
                          type: integer
                        tcpSocket:
                          properties:
                            host:
                              maxLength: 1024
                              type: string
                            port:
                              x-kubernetes-int-or-string: true
                          required:
                          - port
                          type: object
                        terminationGracePeriodSeconds:
                          format: int64
                          type: integer
                        timeoutSeconds:
                          format: int32
                          type: integer
                      type: object
                    resizePolicy:
                      items:
                        properties:
                          resourceName:
                            maxLength: 1024
                            type: string
                          restartPolicy:
                            maxLength: 1024
                            type: string
                        required:
                        - resourceName
                        - restartPolicy
                        type: object
                      maxItems: 64
                      type: array
                    resources:
                      properties:
                        claims:
                          items:
                            properties:
                              name:
                                maxLength: 1024
                                type: string
                              request:
                                maxLength: 1024
                                type: string
                            required:
                            - name
                            type: object
                          maxItems: 64
                          type: array
                        limits:
                          additionalProperties:
                            pattern: ^[+]?([0-9]+[.]?[0-9]*|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$
                            x-kubernetes-int-or-string: true
                          maxProperties: 64
                          type: object
                        requests:
                          additionalProperties:
                            pattern: ^[+]?([0-9]+[.]?[0-9]*|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$
                            x-kubernetes-int-or-string: true
                          maxProperties: 64
                          type: object
                      type: object
                    restartPolicy:
                      maxLength: 1024
                      type: string
                    restartPolicyRules:
                      items:
                        properties:
                          action:
                            maxLength: 1024
                            type: string
                          exitCodes:
                            properties:
                              operator:
                                maxLength: 1024
                                type: string
                              values:
                                items:
                                  format: int32
                                  type: integer
                                maxItems: 64
                                type: array
                            required:
                            - operator
                            type: object
                        required:
                        - action
                        type: object
                      maxItems: 64
                      type: array
                    securityContext:
                      properties:
                        allowPrivilegeEscalation:
                          type: boolean
                        appArmorProfile:
                          properties:
                            localhostProfile:
                              maxLength: 1024
                              type: string
                            type:
                              maxLength: 1024
                              type: string
                          required:
                          - type
                          type: object
                        capabilities:
                          properties:
                            add:
                              items:
                                maxLength: 1024
                                type: string
                              maxItems: 64
                              type: array
                            drop:
                              items:
                                maxLength: 1024
                                type: string
                              maxItems: 64
                              type: array
                          type: object
                        privileged:
                          type: boolean
                        procMount:
                          maxLength: 1024
                          type: string
                        readOnlyRootFilesystem:
                          type: boolean
                        runAsGroup:
                          format: int64
                          type: integer
                        runAsNonRoot:
                          type: boolean
                        runAsUser:
                          format: int64
                          type: integer
                        seLinuxOptions:
                          properties:
                            level:
                              maxLength: 1024
                              type: string
                            role:
                              maxLength: 1024
                              type: string
                            type:
                              maxLength: 1024
                              type: string
                            user:
                              maxLength: 1024
                              type: string
                          type: object
                        seccompProfile:
                          properties:
                            localhostProfile:
                              maxLength: 1024
                              type: string
                            type:
                              maxLength: 1024
                              type: string
                          required:
                          - type
                          type: object
                        windowsOptions:
                          properties:
                            gmsaCredentialSpec:
                              maxLength: 1024
                              type: string
                            gmsaCredentialSpecName:
                              maxLength: 1024
                              type: string
                            hostProcess:
                              type: boolean
                            runAsUserName:
                              maxLength: 1024
                              type: string
                          type: object
                      type: object
                    startupProbe:
                      properties:
                        exec:
                          properties:
                            command:
                              items:
                                maxLength: 1024
                                type: string
                              maxItems: 64
                              type: array
                          type: object
                        failureThreshold:
                          format: int32
                          type: integer
                        grpc:
                          properties:
                            port:
                              format: int32
                              type: integer
                            service:
                              maxLength: 1024
                              type: string
                          required:
                          - port
                          type: object
                        httpGet:
                          properties:
                            host:
                              maxLength: 1024
                              type: string
                            httpHeaders:
                              items:
                                properties:
                                  name:
                                    maxLength: 1024
                                    type: string
                                  value:
                                    maxLength: 1024
                                    type: string
                                required:
                                - name
                                - value
                                type: object
                              maxItems: 64
                              type: array
                            path:
                              maxLength: 1024
                              type: string
                            port:
                              x-kubernetes-int-or-string: true
                            scheme:
                              maxLength: 1024
                              type: string
                          required:
                          - port
                          type: object
                        initialDelaySeconds:
                          format: int32
                          type: integer
                        periodSeconds:
                          format: int32
                          type: integer
                        successThreshold:
                          format: int32
                          type: integer
                        tcpSocket:
                          properties:
                            host:
                              maxLength: 1024
                              type: string
                            port:
                              x-kubernetes-int-or-string: true
                          required:
                          - port
                          type: object
                        terminationGracePeriodSeconds:
                          format: int64
                          type: integer
                        timeoutSeconds:
                          format: int32
                          type: integer
                      type: object
                    stdin:
                      type: boolean
                    stdinOnce:
                      type: boolean
                    terminationMessagePath:
                      maxLength: 1024
                      type: string
                    terminationMessagePolicy:
                      maxLength: 1024
                      type: string
                    tty:
                      type: boolean
                    volumeDevices:
                      items:
                        properties:
                          devicePath:
                            maxLength: 1024
                            type: string
                          name:
                            maxLength: 1024
                            type: string
                        required:
                        - devicePath
                        - name
                        type: object
                      maxItems: 64
                      type: array
                    volumeMounts:
                      items:
                        properties:
                          mountPath:
                            maxLength: 1024
                            type: string
                          mountPropagation:
                            maxLength: 1024
                            type: string
                          name:
                            maxLength: 1024
                            type: string
                          readOnly:
                            type: boolean
                          recursiveReadOnly:
                            maxLength: 1024
                            type: string
                          subPath:
                            maxLength: 1024
                            type: string
                          subPathExpr:
                            maxLength: 1024
                            type: string
                        required:
                        - mountPath
                        - name
                        type: object
                      maxItems: 64
                      type: array
                    workingDir:
                      maxLength: 1024
                      type: string
                  required:
                  - image
                  - name
                  type: object
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              monitoring:
                description: |-
                  Deprecated and ignored. The operator's chart installs the PodMonitor and the alerts for all
                  clusters.
                nullable: true
                type: object
                x-kubernetes-preserve-unknown-fields: true
              networkPolicy:
                default:
                  enabled: true
                description: The NetworkPolicy of the members.
                properties:
                  clientFrom:
                    description: "Sources allowed on the client port. Default: any."
                    items:
                      properties:
                        ipBlock:
                          properties:
                            cidr:
                              maxLength: 1024
                              type: string
                            except:
                              items:
                                maxLength: 1024
                                type: string
                              maxItems: 64
                              type: array
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          properties:
                            matchExpressions:
                              items:
                                properties:
                                  key:
                                    maxLength: 1024
                                    type: string
                                  operator:
                                    maxLength: 1024
                                    type: string
                                  values:
                                    items:
                                      maxLength: 1024
                                      type: string
                                    maxItems: 64
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              maxItems: 64
                              type: array
                            matchLabels:
                              additionalProperties:
                                maxLength: 1024
                                type: string
                              maxProperties: 64
                              type: object
                          type: object
                        podSelector:
                          properties:
                            matchExpressions:
                              items:
                                properties:
                                  key:
                                    maxLength: 1024
                                    type: string
                                  operator:
                                    maxLength: 1024
                                    type: string
                                  values:
                                    items:
                                      maxLength: 1024
                                      type: string
                                    maxItems: 64
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              maxItems: 64
                              type: array
                            matchLabels:
                              additionalProperties:
                                maxLength: 1024
                                type: string
                              maxProperties: 64
                              type: object
                          type: object
                      type: object
                    maxItems: 32
                    type: array
                  egress:
                    description: |-
                      Additional egress rules, such as one for a trace collector. By default, the pods can reach
                      only DNS and each other.
                    items:
                      properties:
                        ports:
                          items:
                            properties:
                              endPort:
                                format: int32
                                type: integer
                              port:
                                nullable: true
                                x-kubernetes-int-or-string: true
                              protocol:
                                maxLength: 1024
                                type: string
                            type: object
                          maxItems: 64
                          type: array
                        to:
                          items:
                            properties:
                              ipBlock:
                                properties:
                                  cidr:
                                    maxLength: 1024
                                    type: string
                                  except:
                                    items:
                                      maxLength: 1024
                                      type: string
                                    maxItems: 64
                                    type: array
                                required:
                                - cidr
                                type: object
                              namespaceSelector:
                                properties:
                                  matchExpressions:
                                    items:
                                      properties:
                                        key:
                                          maxLength: 1024
                                          type: string
                                        operator:
                                          maxLength: 1024
                                          type: string
                                        values:
                                          items:
                                            maxLength: 1024
                                            type: string
                                          maxItems: 64
                                          type: array
                                      required:
                                      - key
                                      - operator
                                      type: object
                                    maxItems: 64
                                    type: array
                                  matchLabels:
                                    additionalProperties:
                                      maxLength: 1024
                                      type: string
                                    maxProperties: 64
                                    type: object
                                type: object
                              podSelector:
                                properties:
                                  matchExpressions:
                                    items:
                                      properties:
                                        key:
                                          maxLength: 1024
                                          type: string
                                        operator:
                                          maxLength: 1024
                                          type: string
                                        values:
                                          items:
                                            maxLength: 1024
                                            type: string
                                          maxItems: 64
                                          type: array
                                      required:
                                      - key
                                      - operator
                                      type: object
                                    maxItems: 64
                                    type: array
                                  matchLabels:
                                    additionalProperties:
                                      maxLength: 1024
                                      type: string
                                    maxProperties: 64
                                    type: object
                                type: object
                            type: object
                          maxItems: 64
                          type: array
                      type: object
                    maxItems: 32
                    type: array
                  enabled:
                    default: true
                    description: |-
                      Create a NetworkPolicy that lets only members reach the peer port, and only the operator the
                      admin port. Default: `true`.
                    type: boolean
                  metricsFrom:
                    description: "Sources allowed on the metrics port. Default: any."
                    items:
                      properties:
                        ipBlock:
                          properties:
                            cidr:
                              maxLength: 1024
                              type: string
                            except:
                              items:
                                maxLength: 1024
                                type: string
                              maxItems: 64
                              type: array
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          properties:
                            matchExpressions:
                              items:
                                properties:
                                  key:
                                    maxLength: 1024
                                    type: string
                                  operator:
                                    maxLength: 1024
                                    type: string
                                  values:
                                    items:
                                      maxLength: 1024
                                      type: string
                                    maxItems: 64
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              maxItems: 64
                              type: array
                            matchLabels:
                              additionalProperties:
                                maxLength: 1024
                                type: string
                              maxProperties: 64
                              type: object
                          type: object
                        podSelector:
                          properties:
                            matchExpressions:
                              items:
                                properties:
                                  key:
                                    maxLength: 1024
                                    type: string
                                  operator:
                                    maxLength: 1024
                                    type: string
                                  values:
                                    items:
                                      maxLength: 1024
                                      type: string
                                    maxItems: 64
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              maxItems: 64
                              type: array
                            matchLabels:
                              additionalProperties:
                                maxLength: 1024
                                type: string
                              maxProperties: 64
                              type: object
                          type: object
                      type: object
                    maxItems: 32
                    type: array
                type: object
                x-kubernetes-validations:
                - message: egress needs enabled to be true
                  rule: self.enabled || !has(self.egress) || size(self.egress) == 0
              paused:
                default: false
                description: |-
                  Suspend the operator for this cluster. It still updates the status, and deletes the cluster
                  when its object is deleted.
                type: boolean
              platformUserIDs:
                description: |-
                  Leave `runAsUser`, `runAsGroup` and `fsGroup` unset, so that the platform assigns them. Set
                  this on OpenShift. The platform must assign an `fsGroup`. Default: all three are 65532.
                type: boolean
              podDisruptionBudget:
                default:
                  enabled: true
                  unhealthyPodEvictionPolicy: IfHealthyBudget
                description: The PodDisruptionBudget of the members.
                properties:
                  enabled:
                    default: true
                    description: |-
                      Create a PodDisruptionBudget that keeps a quorum of members available. With one or two
                      members, it blocks every eviction. Default: `true`.
                    type: boolean
                  unhealthyPodEvictionPolicy:
                    default: IfHealthyBudget
                    description: |-
                      When a pod that is not ready may be evicted: while the budget is met (`IfHealthyBudget`), or
                      always (`AlwaysAllow`). Default: `IfHealthyBudget`.
                    enum:
                    - IfHealthyBudget
                    - AlwaysAllow
                    type: string
                type: object
              podMetadata:
                default: {}
                description: Labels and annotations added to the members' pods.
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 1024
                      type: string
                    description: Annotations. The prefix `quorate.dev/` is reserved.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        a key must have an optional DNS prefix with '/', followed by at most 63
                        letters, digits, '-', '_' and '.'
                      rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                    - message: the operator reserves the prefix quorate.dev/
                      rule: self.all(k, !k.startsWith('quorate.dev/'))
                  labels:
                    additionalProperties:
                      maxLength: 1024
                      type: string
                    description: Labels. The operator's own labels are reserved.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        a label value must have at most 63 letters, digits, '-', '_' and '.', and start
                        and end with a letter or digit
                      rule: >-
                        self.all(k,
                        self[k].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$'))
                    - message: >-
                        a key must have an optional DNS prefix with '/', followed by at most 63
                        letters, digits, '-', '_' and '.'
                      rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                    - message: >-
                        the operator reserves the prefix quorate.dev/ and the labels
                        app.kubernetes.io/component, app.kubernetes.io/instance, app.kubernetes.io/managed-by,
                        app.kubernetes.io/name, app.kubernetes.io/part-of
                      rule: >-
                        self.all(k, !k.startsWith('quorate.dev/') && !(k in
                        ['app.kubernetes.io/component','app.kubernetes.io/instance','app.kubernetes.io/managed-by','app.kubernetes.io/name','app.kubernetes.io/part-of']))
                type: object
              podSecurityContext:
                description: |-
                  Fields that replace those of the default pod security context, which meets the restricted
                  Pod Security Standard.
                nullable: true
                properties:
                  appArmorProfile:
                    properties:
                      localhostProfile:
                        maxLength: 1024
                        type: string
                      type:
                        maxLength: 1024
                        type: string
                    required:
                    - type
                    type: object
                  fsGroup:
                    format: int64
                    type: integer
                  fsGroupChangePolicy:
                    maxLength: 1024
                    type: string
                  runAsGroup:
                    format: int64
                    type: integer
                  runAsNonRoot:
                    type: boolean
                  runAsUser:
                    format: int64
                    type: integer
                  seLinuxChangePolicy:
                    maxLength: 1024
                    type: string
                  seLinuxOptions:
                    properties:
                      level:
                        maxLength: 1024
                        type: string
                      role:
                        maxLength: 1024
                        type: string
                      type:
                        maxLength: 1024
                        type: string
                      user:
                        maxLength: 1024
                        type: string
                    type: object
                  seccompProfile:
                    properties:
                      localhostProfile:
                        maxLength: 1024
                        type: string
                      type:
                        maxLength: 1024
                        type: string
                    required:
                    - type
                    type: object
                  supplementalGroups:
                    items:
                      format: int64
                      type: integer
                    maxItems: 64
                    type: array
                  supplementalGroupsPolicy:
                    maxLength: 1024
                    type: string
                  sysctls:
                    items:
                      properties:
                        name:
                          maxLength: 1024
                          type: string
                        value:
                          maxLength: 1024
                          type: string
                      required:
                      - name
                      - value
                      type: object
                    maxItems: 64
                    type: array
                  windowsOptions:
                    properties:
                      gmsaCredentialSpec:
                        maxLength: 1024
                        type: string
                      gmsaCredentialSpecName:
                        maxLength: 1024
                        type: string
                      hostProcess:
                        type: boolean
                      runAsUserName:
                        maxLength: 1024
                        type: string
                    type: object
                type: object
              quotaBackendBytes:
                description: |-
                  Size of the stored data, in bytes, above which writes are refused with NOSPACE. Default,
                  also for 0: a quarter of `spec.storage.size`, at most 2Gi. A change restarts no member.
                format: int64
                minimum: 0.0
                nullable: true
                type: integer
                x-kubernetes-validations:
                - message: >-
                    too small; use 1048576 or more, or omit it to derive the quota from the volume
                    size
                  rule: self == 0 || self >= 1048576
              recovery:
                default:
                  minOutage: 5m
                description: >-
                  Recovery from a lost quorum. It is started by the annotation
                  `quorate.dev/recover-quorum`.
                properties:
                  minOutage:
                    default: 5m
                    description: "How long the quorum must have been lost before a recovery is started. Default: `5m`."
                    maxLength: 32
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|[smhdw]))*$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration above zero, as in 15m or 1h30m
                      rule: self.matches('[1-9]')
                type: object
              repair:
                default:
                  crashLoop: Report
                  crashLoopThreshold: 5
                  learnerDeadline: 15m
                  lostVolume: Replace
                  nodeGone: Report
                description: |-
                  Action when a member is lost: `Replace` replaces it with a new member that has the same
                  ordinal, and `Report` only reports it.
                properties:
                  corruptMember:
                    description: Action for one kind of member loss.
                    enum:
                    - Replace
                    - Report
                    nullable: true
                    type: string
                  crashLoop:
                    default: Report
                    description: "Action when a member's container is in a crash loop. Default: `Report`."
                    enum:
                    - Replace
                    - Report
                    type: string
                  crashLoopThreshold:
                    default: 5
                    description: "Number of consecutive crashes that count as a crash loop. Default: `5`."
                    format: int32
                    maximum: 100.0
                    minimum: 2.0
                    type: integer
                  learnerDeadline:
                    default: 15m
                    description: "How long a new member may take to catch up. After that it is removed and added again. Default: `15m`."
                    maxLength: 32
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|[smhdw]))*$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration above zero, as in 15m or 1h30m
                      rule: self.matches('[1-9]')
                  lostVolume:
                    default: Replace
                    description: "Action when a member's volume is deleted, is empty, or belongs to another member. Default: `Replace`."
                    enum:
                    - Replace
                    - Report
                    type: string
                  nodeGone:
                    default: Report
                    description: "Action when a member's volume is bound to a node that no longer exists. Default: `Report`."
                    enum:
                    - Replace
                    - Report
                    type: string
                type: object
              replicas:
                default: 3
                description: |-
                  Number of voting members, 1 to 7. An even number tolerates no more failures than the odd
                  number below it. Default: `3`.
                format: int32
                maximum: 7.0
                minimum: 1.0
                type: integer
              resources:
                description: |-
                  Compute resources of each member. If the whole field is omitted, a member requests 100m CPU
                  and 256Mi memory, and has a limit of 1Gi memory.
                nullable: true
                properties:
                  claims:
                    items:
                      properties:
                        name:
                          maxLength: 1024
                          type: string
                        request:
                          maxLength: 1024
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 64
                    type: array
                  limits:
                    additionalProperties:
                      pattern: ^[+]?([0-9]+[.]?[0-9]*|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$
                      x-kubernetes-int-or-string: true
                    maxProperties: 64
                    type: object
                  requests:
                    additionalProperties:
                      pattern: ^[+]?([0-9]+[.]?[0-9]*|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$
                      x-kubernetes-int-or-string: true
                    maxProperties: 64
                    type: object
                type: object
                x-kubernetes-validations:
                - message: a request exceeds its limit; raise the limit or lower the request
                  rule: "!has(self.requests) || !has(self.limits) || ['cpu', 'memory', 'ephemeral-storage'].all(k, !(k in self.requests) || !(k in self.limits) || quantity(string(self.requests[k])).compareTo(quantity(string(self.limits[k]))) <= 0)"
                - message: >-
                    the memory limit is below 1Mi; write mebibytes as in 512Mi, because 512m is
                    half a byte
                  rule: "!has(self.limits) || !('memory' in self.limits) || string(self.limits['memory']) == '0' || !quantity(string(self.limits['memory'])).isLessThan(quantity('1Mi'))"
              scheduling:
                default: {}
                description: Scheduling of the members' pods.
                properties:
                  affinity:
                    description: >-
                      Affinity of the pods. Without a `podAntiAffinity`, members prefer different
                      nodes.
                    nullable: true
                    properties:
                      nodeAffinity:
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            items:
                              properties:
                                preference:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            maxLength: 1024
                                            type: string
                                          operator:
                                            maxLength: 1024
                                            type: string
                                          values:
                                            items:
                                              maxLength: 1024
                                              type: string
                                            maxItems: 64
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 64
                                      type: array
                                    matchFields:
                                      items:
                                        properties:
                                          key:
                                            maxLength: 1024
                                            type: string
                                          operator:
                                            maxLength: 1024
                                            type: string
                                          values:
                                            items:
                                              maxLength: 1024
                                              type: string
                                            maxItems: 64
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 64
                                      type: array
                                  type: object
                                weight:
                                  format: int32
                                  type: integer
                              required:
                              - preference
                              - weight
                              type: object
                            maxItems: 64
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            properties:
                              nodeSelectorTerms:
                                items:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            maxLength: 1024
                                            type: string
                                          operator:
                                            maxLength: 1024
                                            type: string
                                          values:
                                            items:
                                              maxLength: 1024
                                              type: string
                                            maxItems: 64
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 64
                                      type: array
                                    matchFields:
                                      items:
                                        properties:
                                          key:
                                            maxLength: 1024
                                            type: string
                                          operator:
                                            maxLength: 1024
                                            type: string
                                          values:
                                            items:
                                              maxLength: 1024
                                              type: string
                                            maxItems: 64
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 64
                                      type: array
                                  type: object
                                maxItems: 64
                                type: array
                            required:
                            - nodeSelectorTerms
                            type: object
                        type: object
                      podAffinity:
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            items:
                              properties:
                                podAffinityTerm:
                                  properties:
                                    labelSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                maxLength: 1024
                                                type: string
                                              operator:
                                                maxLength: 1024
                                                type: string
                                              values:
                                                items:
                                                  maxLength: 1024
                                                  type: string
                                                maxItems: 64
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 64
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            maxLength: 1024
                                            type: string
                                          maxProperties: 64
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      items:
                                        maxLength: 1024
                                        type: string
                                      maxItems: 64
                                      type: array
                                    mismatchLabelKeys:
                                      items:
                                        maxLength: 1024
                                        type: string
                                      maxItems: 64
                                      type: array
                                    namespaceSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                maxLength: 1024
                                                type: string
                                              operator:
                                                maxLength: 1024
                                                type: string
                                              values:
                                                items:
                                                  maxLength: 1024
                                                  type: string
                                                maxItems: 64
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 64
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            maxLength: 1024
                                            type: string
                                          maxProperties: 64
                                          type: object
                                      type: object
                                    namespaces:
                                      items:
                                        maxLength: 1024
                                        type: string
                                      maxItems: 64
                                      type: array
                                    topologyKey:
                                      maxLength: 1024
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  format: int32
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            maxItems: 64
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            items:
                              properties:
                                labelSelector:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            maxLength: 1024
                                            type: string
                                          operator:
                                            maxLength: 1024
                                            type: string
                                          values:
                                            items:
                                              maxLength: 1024
                                              type: string
                                            maxItems: 64
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 64
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        maxLength: 1024
                                        type: string
                                      maxProperties: 64
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  items:
                                    maxLength: 1024
                                    type: string
                                  maxItems: 64
                                  type: array
                                mismatchLabelKeys:
                                  items:
                                    maxLength: 1024
                                    type: string
                                  maxItems: 64
                                  type: array
                                namespaceSelector:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            maxLength: 1024
                                            type: string
                                          operator:
                                            maxLength: 1024
                                            type: string
                                          values:
                                            items:
                                              maxLength: 1024
                                              type: string
                                            maxItems: 64
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 64
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        maxLength: 1024
                                        type: string
                                      maxProperties: 64
                                      type: object
                                  type: object
                                namespaces:
                                  items:
                                    maxLength: 1024
                                    type: string
                                  maxItems: 64
                                  type: array
                                topologyKey:
                                  maxLength: 1024
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            maxItems: 64
                            type: array
                        type: object
                      podAntiAffinity:
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            items:
                              properties:
                                podAffinityTerm:
                                  properties:
                                    labelSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                maxLength: 1024
                                                type: string
                                              operator:
                                                maxLength: 1024
                                                type: string
                                              values:
                                                items:
                                                  maxLength: 1024
                                                  type: string
                                                maxItems: 64
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 64
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            maxLength: 1024
                                            type: string
                                          maxProperties: 64
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      items:
                                        maxLength: 1024
                                        type: string
                                      maxItems: 64
                                      type: array
                                    mismatchLabelKeys:
                                      items:
                                        maxLength: 1024
                                        type: string
                                      maxItems: 64
                                      type: array
                                    namespaceSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                maxLength: 1024
                                                type: string
                                              operator:
                                                maxLength: 1024
                                                type: string
                                              values:
                                                items:
                                                  maxLength: 1024
                                                  type: string
                                                maxItems: 64
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 64
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            maxLength: 1024
                                            type: string
                                          maxProperties: 64
                                          type: object
                                      type: object
                                    namespaces:
                                      items:
                                        maxLength: 1024
                                        type: string
                                      maxItems: 64
                                      type: array
                                    topologyKey:
                                      maxLength: 1024
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  format: int32
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            maxItems: 64
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            items:
                              properties:
                                labelSelector:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            maxLength: 1024
                                            type: string
                                          operator:
                                            maxLength: 1024
                                            type: string
                                          values:
                                            items:
                                              maxLength: 1024
                                              type: string
                                            maxItems: 64
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 64
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        maxLength: 1024
                                        type: string
                                      maxProperties: 64
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  items:
                                    maxLength: 1024
                                    type: string
                                  maxItems: 64
                                  type: array
                                mismatchLabelKeys:
                                  items:
                                    maxLength: 1024
                                    type: string
                                  maxItems: 64
                                  type: array
                                namespaceSelector:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            maxLength: 1024
                                            type: string
                                          operator:
                                            maxLength: 1024
                                            type: string
                                          values:
                                            items:
                                              maxLength: 1024
                                              type: string
                                            maxItems: 64
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 64
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        maxLength: 1024
                                        type: string
                                      maxProperties: 64
                                      type: object
                                  type: object
                                namespaces:
                                  items:
                                    maxLength: 1024
                                    type: string
                                  maxItems: 64
                                  type: array
                                topologyKey:
                                  maxLength: 1024
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            maxItems: 64
                            type: array
                        type: object
                    type: object
                  nodeSelector:
                    additionalProperties:
                      maxLength: 1024
                      type: string
                    description: Labels that a node must have.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        a label value must have at most 63 letters, digits, '-', '_' and '.', and start
                        and end with a letter or digit
                      rule: >-
                        self.all(k,
                        self[k].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$'))
                    - message: >-
                        a key must have an optional DNS prefix with '/', followed by at most 63
                        letters, digits, '-', '_' and '.'
                      rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                  priorityClassName:
                    description: Priority class of the pods.
                    maxLength: 253
                    nullable: true
                    type: string
                  requireSpread:
                    description: |-
                      Keep a pod pending rather than let the loss of one `Node` or `Zone` end the quorum. `Zone` needs
                      three zones. Default: members only prefer different nodes and zones.
                    enum:
                    - Node
                    - Zone
                    nullable: true
                    type: string
                  schedulerName:
                    description: "Scheduler of the pods. Default: that of the Kubernetes cluster."
                    maxLength: 253
                    nullable: true
                    type: string
                  tolerations:
                    description: Taints that the pods tolerate.
                    items:
                      properties:
                        effect:
                          maxLength: 1024
                          type: string
                        key:
                          maxLength: 1024
                          type: string
                        operator:
                          maxLength: 1024
                          type: string
                        tolerationSeconds:
                          format: int64
                          type: integer
                        value:
                          maxLength: 1024
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                  topologySpreadConstraints:
                    description: |-
                      Spread of the pods. Default: members prefer different zones. A constraint without
                      `labelSelector` selects the members of this cluster.
                    items:
                      properties:
                        labelSelector:
                          properties:
                            matchExpressions:
                              items:
                                properties:
                                  key:
                                    maxLength: 1024
                                    type: string
                                  operator:
                                    maxLength: 1024
                                    type: string
                                  values:
                                    items:
                                      maxLength: 1024
                                      type: string
                                    maxItems: 64
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              maxItems: 64
                              type: array
                            matchLabels:
                              additionalProperties:
                                maxLength: 1024
                                type: string
                              maxProperties: 64
                              type: object
                          type: object
                        matchLabelKeys:
                          items:
                            maxLength: 1024
                            type: string
                          maxItems: 64
                          type: array
                        maxSkew:
                          format: int32
                          type: integer
                        minDomains:
                          format: int32
                          type: integer
                        nodeAffinityPolicy:
                          maxLength: 1024
                          type: string
                        nodeTaintsPolicy:
                          maxLength: 1024
                          type: string
                        topologyKey:
                          maxLength: 1024
                          type: string
                        whenUnsatisfiable:
                          maxLength: 1024
                          type: string
                      required:
                      - maxSkew
                      - topologyKey
                      - whenUnsatisfiable
                      type: object
                    maxItems: 16
                    type: array
                type: object
              service:
                default:
                  externalTrafficPolicy: Cluster
                  type: ClusterIP
                description: The Service for clients, `<name>-client`.
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 1024
                      type: string
                    description: Annotations of the Service.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        a key must have an optional DNS prefix with '/', followed by at most 63
                        letters, digits, '-', '_' and '.'
                      rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                  externalTrafficPolicy:
                    default: Cluster
                    description: |-
                      Where traffic from outside is sent: to any node (`Cluster`) or only to members on the node
                      that received it (`Local`). `Local` needs type `NodePort` or `LoadBalancer`. Default: `Cluster`.
                    enum:
                    - Cluster
                    - Local
                    type: string
                  ipFamilyPolicy:
                    description: IP families of a Service.
                    enum:
                    - SingleStack
                    - PreferDualStack
                    - RequireDualStack
                    nullable: true
                    type: string
                  labels:
                    additionalProperties:
                      maxLength: 1024
                      type: string
                    description: Labels added to the Service. The operator's own labels are reserved.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        a key must have an optional DNS prefix with '/', followed by at most 63
                        letters, digits, '-', '_' and '.'
                      rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                    - message: >-
                        a label value must have at most 63 letters, digits, '-', '_' and '.', and start
                        and end with a letter or digit
                      rule: >-
                        self.all(k,
                        self[k].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$'))
                    - message: >-
                        the operator reserves the prefix quorate.dev/ and the labels
                        app.kubernetes.io/component, app.kubernetes.io/instance, app.kubernetes.io/managed-by,
                        app.kubernetes.io/name, app.kubernetes.io/part-of
                      rule: >-
                        self.all(k, !k.startsWith('quorate.dev/') && !(k in
                        ['app.kubernetes.io/component','app.kubernetes.io/instance','app.kubernetes.io/managed-by','app.kubernetes.io/name','app.kubernetes.io/part-of']))
                  loadBalancerClass:
                    description: Class of the load balancer. Needs type `LoadBalancer`.
                    maxLength: 253
                    nullable: true
                    type: string
                  loadBalancerSourceRanges:
                    description: |-
                      Client address ranges that the load balancer admits, as in `10.0.0.0/8`. Needs type
                      `LoadBalancer`. Default: any.
                    items:
                      maxLength: 43
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-validations:
                    - message: each entry must be an address range, as in 10.0.0.0/8
                      rule: self.all(r, isCIDR(r))
                  nodePort:
                    description: |-
                      Port on every node. Needs type `NodePort` or `LoadBalancer`. Default: Kubernetes assigns
                      one.
                    format: int32
                    maximum: 65535.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                  type:
                    default: ClusterIP
                    description: "Type of the Service: `ClusterIP`, `NodePort` or `LoadBalancer`. Default: `ClusterIP`."
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
                x-kubernetes-validations:
                - message: loadBalancerClass needs type LoadBalancer
                  rule: "!has(self.loadBalancerClass) || self.type == 'LoadBalancer'"
                - message: externalTrafficPolicy Local needs type NodePort or LoadBalancer
                  rule: self.externalTrafficPolicy == 'Cluster' || self.type != 'ClusterIP'
                - message: nodePort needs type NodePort or LoadBalancer
                  rule: "!has(self.nodePort) || self.type != 'ClusterIP'"
                - message: loadBalancerSourceRanges needs type LoadBalancer
                  rule: "!has(self.loadBalancerSourceRanges) || size(self.loadBalancerSourceRanges) == 0 || self.type == 'LoadBalancer'"
              serviceAccountName:
                description: "ServiceAccount of the members' pods. Its token is not mounted. Default: one is created."
                maxLength: 253
                nullable: true
                type: string
              sidecars:
                description: |-
                  Containers that run alongside the member. A member receives no client traffic while one of
                  its sidecars is not ready.
                items:
                  properties:
                    args:
                      items:
                        maxLength: 1024
                        type: string
                      maxItems: 64
                      type: array
                    command:
                      items:
                        maxLength: 1024
                        type: string
                      maxItems: 64
                      type: array
                    env:
                      items:
                        properties:
                          name:
                            maxLength: 1024
                            type: string
                          value:
                            maxLength: 1024
                            type: string
                          valueFrom:
                            properties:
                              configMapKeyRef:
                                properties:
                                  key:
                                    maxLength: 1024
                                    type: string
                                  name:
                                    maxLength: 1024
                                    type: string
                                  optional:
                                    type: boolean
                                required:
                                - key
                                - name
                                type: object
                              fieldRef:
                                properties:
                                  apiVersion:
                                    maxLength: 1024
                                    type: string
                                  fieldPath:
                                    maxLength: 1024
                                    type: string
                                required:
                                - fieldPath
                                type: object
                              fileKeyRef:
                                properties:
                                  key:
                                    maxLength: 1024
                                    type: string
                                  optional:
                                    type: boolean
                                  path:
                                    maxLength: 1024
                                    type: string
                                  volumeName:
                                    maxLength: 1024
                                    type: string
                                required:
                                - key
                                - path
                                - volumeName
                                type: object
                              resourceFieldRef:
                                properties:
                                  containerName:
                                    maxLength: 1024
                                    type: string
                                  divisor:
                                    nullable: true
                                    x-kubernetes-int-or-string: true
                                  resource:
                                    maxLength: 1024
                                    type: string
                                required:
                                - resource
                                type: object
                              secretKeyRef:
                                properties:
                                  key:
                                    maxLength: 1024
                                    type: string
                                  name:
                                    maxLength: 1024
                                    type: string
                                  optional:
                                    type: boolean
                                required:
                                - key
                                - name
                                type: object
                            type: object
                        required:
                        - name
                        type: object
                      maxItems: 64
                      type: array
                    envFrom:
                      items:
                        properties:
                          configMapRef:
                            properties:
                              name:
                                maxLength: 1024
                                type: string
                              optional:
                                type: boolean
                            required:
                            - name
                            type: object
                          prefix:
                            maxLength: 1024
                            type: string
                          secretRef:
                            properties:
                              name:
                                maxLength: 1024
                                type: string
                              optional:
                                type: boolean
                            required:
                            - name
                            type: object
                        type: object
                      maxItems: 64
                      type: array
                    image:
                      maxLength: 1024
                      type: string
                    imagePullPolicy:
                      maxLength: 1024
                      type: string
                    lifecycle:
                      properties:
                        postStart:
                          properties:
                            exec:
                              properties:
                                command:
                                  items:
                                    maxLength: 1024
                                    type: string
                                  maxItems: 64
                                  type: array
                              type: object
                            httpGet:
                              properties:
                                host:
                                  maxLength: 1024
                                  type: string
                                httpHeaders:
                                  items:
                                    properties:
                                      name:
                                        maxLength: 1024
                                        type: string
                                      value:
                                        maxLength: 1024
                                        type: string
                                    required:
                                    - name
                                    - value
                                    type: object
                                  maxItems: 64
                                  type: array
                                path:
                                  maxLength: 1024
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                                scheme:
                                  maxLength: 1024
                                  type: string
                              required:
                              - port
                              type: object
                            sleep:
                              properties:
                                seconds:
                                  format: int64
                                  type: integer
                              required:
                              - seconds
                              type: object
                            tcpSocket:
                              properties:
                                host:
                                  maxLength: 1024
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                              required:
                              - port
                              type: object
                          type: object
                        preStop:
                          properties:
                            exec:
                              properties:
                                command:
                                  items:
                                    maxLength: 1024
                                    type: string
                                  maxItems: 64
                                  type: array
                              type: object
                            httpGet:
                              properties:
                                host:
                                  maxLength: 1024
                                  type: string
                                httpHeaders:
                                  items:
                                    properties:
                                      name:
                                        maxLength: 1024
                                        type: string
                                      value:
                                        maxLength: 1024
                                        type: string
                                    required:
                                    - name
                                    - value
                                    type: object
                                  maxItems: 64
                                  type: array
                                path:
                                  maxLength: 1024
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                                scheme:
                                  maxLength: 1024
                                  type: string
                              required:
                              - port
                              type: object
                            sleep:
                              properties:
                                seconds:
                                  format: int64
                                  type: integer
                              required:
                              - seconds
                              type: object
                            tcpSocket:
                              properties:
                                host:
                                  maxLength: 1024
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                              required:
                              - port
                              type: object
                          type: object
                        stopSignal:
                          maxLength: 1024
                          type: string
                      type: object
                    livenessProbe:
                      properties:
                        exec:
                          properties:
                            command:
                              items:
                                maxLength: 1024
                                type: string
                              maxItems: 64
                              type: array
                          type: object
                        failureThreshold:
                          format: int32
                          type: integer
                        grpc:
                          properties:
                            port:
                              format: int32
                              type: integer
                            service:
                              maxLength: 1024
                              type: string
                          required:
                          - port
                          type: object
                        httpGet:
                          properties:
                            host:
                              maxLength: 1024
                              type: string
                            httpHeaders:
                              items:
                                properties:
                                  name:
                                    maxLength: 1024
                                    type: string
                                  value:
                                    maxLength: 1024
                                    type: string
                                required:
                                - name
                                - value
                                type: object
                              maxItems: 64
                              type: array
                            path:
                              maxLength: 1024
                              type: string
                            port:
                              x-kubernetes-int-or-string: true
                            scheme:
                              maxLength: 1024
                              type: string
                          required:
                          - port
                          type: object
                        initialDelaySeconds:
                          format: int32
                          type: integer
                        periodSeconds:
                          format: int32
                          type: integer
                        successThreshold:
                          format: int32
                          type: integer
                        tcpSocket:
                          properties:
                            host:
                              maxLength: 1024
                              type: string
                            port:
                              x-kubernetes-int-or-string: true
                          required:
                          - port
                          type: object
                        terminationGracePeriodSeconds:
                          format: int64
                          type: integer
                        timeoutSeconds:
                          format: int32
                          type: integer
                      type: object
                    name:
                      maxLength: 1024
                      pattern: ^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$
                      type: string
                    ports:
                      items:
                        properties:
                          containerPort:
                            format: int32
                            type: integer
                          hostIP:
                            maxLength: 1024
                            type: string
                          hostPort:
                            format: int32
                            type: integer
                          name:
                            maxLength: 1024
                            type: string
                          protocol:
                            maxLength: 1024
                            type: string
                        required:
                        - containerPort
                        type: object
                      maxItems: 64
                      type: array
                    readinessProbe:
                      properties:
                        exec:
                          properties:
                            command:
                              items:
                                maxLength: 1024
                                type: string
                              maxItems: 64
                              type: array
                          type: object
                        failureThreshold:
                          format: int32
                          type: integer
                        grpc:
                          properties:
                            port:
                              format: int32
                              type: integer
                            service:
                              maxLength: 1024
                              type: string
                          required:
                          - port
                          type: object
                        httpGet:
                          properties:
                            host:
                              maxLength: 1024
                              type: string
                            httpHeaders:
                              items:
                                properties:
                                  name:
                                    maxLength: 1024
                                    type: string
                                  value:
                                    maxLength: 1024
                                    type: string
                                required:
                                - name
                                - value
                                type: object
                              maxItems: 64
                              type: array
                            path:
                              maxLength: 1024
                              type: string
                            port:
                              x-kubernetes-int-or-string: true
                            scheme:
                              maxLength: 1024
                              type: string
                          required:
                          - port
                          type: object
                        initialDelaySeconds:
                          format: int32
                          type: integer
                        periodSeconds:
                          format: int32
                          type: integer
                        successThreshold:
                          format: int32
                          type: integer
                        tcpSocket:
                          properties:
                            host:
                              maxLength: 1024
                              type: string
                            port:
                              x-kubernetes-int-or-string: true
                          required:
                          - port
                          type: object
                        terminationGracePeriodSeconds:
                          format: int64
                          type: integer
                        timeoutSeconds:
                          format: int32
                          type: integer
                      type: object
                    resizePolicy:
                      items:
                        properties:
                          resourceName:
                            maxLength: 1024
                            type: string
                          restartPolicy:
                            maxLength: 1024
                            type: string
                        required:
                        - resourceName
                        - restartPolicy
                        type: object
                      maxItems: 64
                      type: array
                    resources:
                      properties:
                        claims:
                          items:
                            properties:
                              name:
                                maxLength: 1024
                                type: string
                              request:
                                maxLength: 1024
                                type: string
                            required:
                            - name
                            type: object
                          maxItems: 64
                          type: array
                        limits:
                          additionalProperties:
                            pattern: ^[+]?([0-9]+[.]?[0-9]*|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$
                            x-kubernetes-int-or-string: true
                          maxProperties: 64
                          type: object
                        requests:
                          additionalProperties:
                            pattern: ^[+]?([0-9]+[.]?[0-9]*|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$
                            x-kubernetes-int-or-string: true
                          maxProperties: 64
                          type: object
                      type: object
                    restartPolicy:
                      maxLength: 1024
                      type: string
                    restartPolicyRules:
                      items:
                        properties:
                          action:
                            maxLength: 1024
                            type: string
                          exitCodes:
                            properties:
                              operator:
                                maxLength: 1024
                                type: string
                              values:
                                items:
                                  format: int32
                                  type: integer
                                maxItems: 64
                                type: array
                            required:
                            - operator
                            type: object
                        required:
                        - action
                        type: object
                      maxItems: 64
                      type: array
                    securityContext:
                      properties:
                        allowPrivilegeEscalation:
                          type: boolean
                        appArmorProfile:
                          properties:
                            localhostProfile:
                              maxLength: 1024
                              type: string
                            type:
                              maxLength: 1024
                              type: string
                          required:
                          - type
                          type: object
                        capabilities:
                          properties:
                            add:
                              items:
                                maxLength: 1024
                                type: string
                              maxItems: 64
                              type: array
                            drop:
                              items:
                                maxLength: 1024
                                type: string
                              maxItems: 64
                              type: array
                          type: object
                        privileged:
                          type: boolean
                        procMount:
                          maxLength: 1024
                          type: string
                        readOnlyRootFilesystem:
                          type: boolean
                        runAsGroup:
                          format: int64
                          type: integer
                        runAsNonRoot:
                          type: boolean
                        runAsUser:
                          format: int64
                          type: integer
                        seLinuxOptions:
                          properties:
                            level:
                              maxLength: 1024
                              type: string
                            role:
                              maxLength: 1024
                              type: string
                            type:
                              maxLength: 1024
                              type: string
                            user:
                              maxLength: 1024
                              type: string
                          type: object
                        seccompProfile:
                          properties:
                            localhostProfile:
                              maxLength: 1024
                              type: string
                            type:
                              maxLength: 1024
                              type: string
                          required:
                          - type
                          type: object
                        windowsOptions:
                          properties:
                            gmsaCredentialSpec:
                              maxLength: 1024
                              type: string
                            gmsaCredentialSpecName:
                              maxLength: 1024
                              type: string
                            hostProcess:
                              type: boolean
                            runAsUserName:
                              maxLength: 1024
                              type: string
                          type: object
                      type: object
                    startupProbe:
                      properties:
                        exec:
                          properties:
                            command:
                              items:
                                maxLength: 1024
                                type: string
                              maxItems: 64
                              type: array
                          type: object
                        failureThreshold:
                          format: int32
                          type: integer
                        grpc:
                          properties:
                            port:
                              format: int32
                              type: integer
                            service:
                              maxLength: 1024
                              type: string
                          required:
                          - port
                          type: object
                        httpGet:
                          properties:
                            host:
                              maxLength: 1024
                              type: string
                            httpHeaders:
                              items:
                                properties:
                                  name:
                                    maxLength: 1024
                                    type: string
                                  value:
                                    maxLength: 1024
                                    type: string
                                required:
                                - name
                                - value
                                type: object
                              maxItems: 64
                              type: array
                            path:
                              maxLength: 1024
                              type: string
                            port:
                              x-kubernetes-int-or-string: true
                            scheme:
                              maxLength: 1024
                              type: string
                          required:
                          - port
                          type: object
                        initialDelaySeconds:
                          format: int32
                          type: integer
                        periodSeconds:
                          format: int32
                          type: integer
                        successThreshold:
                          format: int32
                          type: integer
                        tcpSocket:
                          properties:
                            host:
                              maxLength: 1024
                              type: string
                            port:
                              x-kubernetes-int-or-string: true
                          required:
                          - port
                          type: object
                        terminationGracePeriodSeconds:
                          format: int64
                          type: integer
                        timeoutSeconds:
                          format: int32
                          type: integer
                      type: object
                    stdin:
                      type: boolean
                    stdinOnce:
                      type: boolean
                    terminationMessagePath:
                      maxLength: 1024
                      type: string
                    terminationMessagePolicy:
                      maxLength: 1024
                      type: string
                    tty:
                      type: boolean
                    volumeDevices:
                      items:
                        properties:
                          devicePath:
                            maxLength: 1024
                            type: string
                          name:
                            maxLength: 1024
                            type: string
                        required:
                        - devicePath
                        - name
                        type: object
                      maxItems: 64
                      type: array
                    volumeMounts:
                      items:
                        properties:
                          mountPath:
                            maxLength: 1024
                            type: string
                          mountPropagation:
                            maxLength: 1024
                            type: string
                          name:
                            maxLength: 1024
                            type: string
                          readOnly:
                            type: boolean
                          recursiveReadOnly:
                            maxLength: 1024
                            type: string
                          subPath:
                            maxLength: 1024
                            type: string
                          subPathExpr:
                            maxLength: 1024
                            type: string
                        required:
                        - mountPath
                        - name
                        type: object
                      maxItems: 64
                      type: array
                    workingDir:
                      maxLength: 1024
                      type: string
                  required:
                  - image
                  - name
                  type: object
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              storage:
                default:
                  accessMode: ReadWriteOnce
                  size: 8Gi
                  whenDeleted: Retain
                  whenScaled: Delete
                description: Volumes of the members.
                properties:
                  accessMode:
                    default: ReadWriteOnce
                    description: "Access mode of the volumes: `ReadWriteOnce` or `ReadWriteOncePod`. Immutable. Default: `ReadWriteOnce`."
                    enum:
                    - ReadWriteOnce
                    - ReadWriteOncePod
                    type: string
                  annotations:
                    additionalProperties:
                      maxLength: 1024
                      type: string
                    description: Annotations added to the PVCs. The prefix `quorate.dev/` is reserved.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        a key must have an optional DNS prefix with '/', followed by at most 63
                        letters, digits, '-', '_' and '.'
                      rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                    - message: the operator reserves the prefix quorate.dev/
                      rule: self.all(k, !k.startsWith('quorate.dev/'))
                  labels:
                    additionalProperties:
                      maxLength: 1024
                      type: string
                    description: Labels added to the PVCs. The operator's own labels are reserved.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        a key must have an optional DNS prefix with '/', followed by at most 63
                        letters, digits, '-', '_' and '.'
                      rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                    - message: >-
                        a label value must have at most 63 letters, digits, '-', '_' and '.', and start
                        and end with a letter or digit
                      rule: >-
                        self.all(k,
                        self[k].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$'))
                    - message: >-
                        the operator reserves the prefix quorate.dev/ and the labels
                        app.kubernetes.io/component, app.kubernetes.io/instance, app.kubernetes.io/managed-by,
                        app.kubernetes.io/name, app.kubernetes.io/part-of
                      rule: >-
                        self.all(k, !k.startsWith('quorate.dev/') && !(k in
                        ['app.kubernetes.io/component','app.kubernetes.io/instance','app.kubernetes.io/managed-by','app.kubernetes.io/name','app.kubernetes.io/part-of']))
                  size:
                    default: 8Gi
                    description: |-
                      Size of each volume, as in `8Gi`, at least 64Mi. It can be increased, if the StorageClass
                      allows it. Default: `8Gi`.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a size of at least 64Mi, with a Kubernetes unit such as Gi or G
                      rule: >-
                        self.matches('^[0-9.]+([KMGTP]i|[kMGTP])?$') && isQuantity(self) &&
                        quantity(self).compareTo(quantity('64Mi')) >= 0
                  storageClassName:
                    description: |-
                      Name of the StorageClass. If it changes, the operator replaces the members one at a time.
                      Default: the default StorageClass; `""` disables dynamic provisioning.
                    maxLength: 253
                    nullable: true
                    type: string
                  whenDeleted:
                    default: Retain
                    description: "Whether the volumes are kept (`Retain`) or deleted (`Delete`) when the cluster is deleted. Default: `Retain`."
                    enum:
                    - Retain
                    - Delete
                    type: string
                  whenScaled:
                    default: Delete
                    description: |-
                      Whether the volume of a member is kept (`Retain`) or deleted (`Delete`) when the cluster is
                      scaled down. Default: `Delete`.
                    enum:
                    - Retain
                    - Delete
                    type: string
                type: object
                x-kubernetes-validations:
                - message: >-
                    accessMode cannot be changed; if no volume was provisioned, delete the
                    KvCluster and create it again
                  rule: >-
                    has(self.accessMode) == has(oldSelf.accessMode) && (!has(self.accessMode) ||
                    self.accessMode == oldSelf.accessMode)
              terminationGracePeriodSeconds:
                default: 60
                description: "Seconds that a pod is given to hand over leadership and to shut down. Default: `60`."
                format: int64
                maximum: 600.0
                minimum: 10.0
                type: integer
              tls:
                default:
                  client:
                    clientAuth: Required
                    duration: 2160h
                    mode: OperatorManaged
                    plaintext: Refused
                  peer:
                    duration: 2160h
                    mode: OperatorManaged
                description: TLS of the members' ports.
                properties:
                  client:
                    default:
                      clientAuth: Required
                      duration: 2160h
                      mode: OperatorManaged
                      plaintext: Refused
                    description: TLS between clients and members.
                    properties:
                      authoritySecretName:
                        description: |-
                          Name of a Secret with a client CA that several clusters share, which a KvKeyspace requires.
                          The operator creates and rotates it. Needs mode `OperatorManaged` and `spec.auth.enabled`.
                        maxLength: 45
                        nullable: true
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                        type: string
                      caSecretName:
                        description: Name of the Secret with `ca.crt`, if that is not in `secretName`.
                        maxLength: 253
                        nullable: true
                        type: string
                      clientAuth:
                        default: Required
                        description: "Whether clients need a certificate: `Required`, `Optional` or `None`. Default: `Required`."
                        enum:
                        - Required
                        - Optional
                        - None
                        type: string
                      duration:
                        default: 2160h
                        description: "Validity of each certificate. Certificates are renewed after two thirds of it. Default: `2160h`."
                        maxLength: 32
                        pattern: ^([0-9]+(\.[0-9]+)?(ms|[smhdw]))*$
                        type: string
                      extraNames:
                        description: |-
                          Additional DNS names and IP addresses in the server certificate, such as those of a load
                          balancer. Needs mode `OperatorManaged` or `CertManager`. A change restarts no member.
                        items:
                          maxLength: 253
                          type: string
                        maxItems: 32
                        type: array
                        x-kubernetes-validations:
                        - message: >-
                            each entry must be an IP address or a lower-case DNS name, without a scheme or
                            a port
                          rule: >-
                            self.all(n, isIP(n) ||
                            n.matches('^([*][.])?([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?[.])*[a-z]([-a-z0-9]{0,61}[a-z0-9])?$'))
                      issuerRef:
                        description: The cert-manager issuer. Required with mode `CertManager`.
                        nullable: true
                        properties:
                          group:
                            default: cert-manager.io
                            description: "API group of the issuer. Default: `cert-manager.io`."
                            maxLength: 253
                            type: string
                          kind:
                            default: Issuer
                            description: "Kind of the issuer: `Issuer` or `ClusterIssuer`. Default: `Issuer`."
                            maxLength: 63
                            type: string
                          name:
                            description: Name of the issuer.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      mode:
                        default: OperatorManaged
                        description: |-
                          Source of the certificates: `OperatorManaged` (the operator issues them from a CA of its
                          own), `CertManager`, `Secret`, or `Disabled` for no TLS. Default: `OperatorManaged`.
                        enum:
                        - OperatorManaged
                        - CertManager
                        - Secret
                        - Disabled
                        type: string
                      plaintext:
                        default: Refused
                        description: |-
                          Whether clients without TLS, and so without a certificate, are served on the same port:
                          `Refused` or `Allowed`. Allow it while clients migrate to or from TLS. Default: `Refused`.
                        enum:
                        - Refused
                        - Allowed
                        type: string
                      secretName:
                        description: |-
                          Name of the Secret with `tls.crt`, `tls.key` and `ca.crt`. Required with mode `Secret`; with
                          mode `CertManager`, the Secret that cert-manager writes.
                        maxLength: 253
                        nullable: true
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        clients without TLS would be cut off; set plaintext to Allowed in the same
                        change, move the clients when TLSReady is True, then set plaintext to Refused
                      rule: >-
                        oldSelf.mode != 'Disabled' || self.mode == 'Disabled' || self.plaintext ==
                        'Allowed'
                    - message: >-
                        clients with TLS would be cut off; set plaintext to Allowed first, move the
                        clients when Ready is True, then set mode to Disabled
                      rule: >-
                        oldSelf.mode == 'Disabled' || self.mode != 'Disabled' || oldSelf.plaintext ==
                        'Allowed'
                    - message: secretName is required with mode Secret
                      rule: self.mode != 'Secret' || has(self.secretName)
                    - message: issuerRef is required with mode CertManager
                      rule: self.mode != 'CertManager' || has(self.issuerRef)
                    - message: >-
                        secretName and caSecretName need mode Secret or CertManager, issuerRef needs
                        mode CertManager
                      rule: >-
                        self.mode != 'OperatorManaged' || !(has(self.secretName) ||
                        has(self.caSecretName) || has(self.issuerRef))
                    - message: duration must be at least 10m, and at least 1h with mode CertManager
                      rule: "self.duration.matches('[1-9].*[dw]') || duration(self.duration) >= duration(self.mode == 'CertManager' ? '1h' : '10m')"
                    - message: extraNames needs mode OperatorManaged or CertManager
                      rule: "!has(self.extraNames) || size(self.extraNames) == 0 || self.mode in ['OperatorManaged', 'CertManager']"
                  peer:
                    default:
                      duration: 2160h
                      mode: OperatorManaged
                    description: |-
                      TLS between members. It cannot be enabled or disabled later. A switch to other certificates
                      starts only when every member accepts both the old and the new ones.
                    properties:
                      caSecretName:
                        description: Name of the Secret with `ca.crt`, if that is not in `secretName`.
                        maxLength: 253
                        nullable: true
                        type: string
                      duration:
                        default: 2160h
                        description: "Validity of each certificate. Certificates are renewed after two thirds of it. Default: `2160h`."
                        maxLength: 32
                        pattern: ^([0-9]+(\.[0-9]+)?(ms|[smhdw]))*$
                        type: string
                      issuerRef:
                        description: The cert-manager issuer. Required with mode `CertManager`.
                        nullable: true
                        properties:
                          group:
                            default: cert-manager.io
                            description: "API group of the issuer. Default: `cert-manager.io`."
                            maxLength: 253
                            type: string
                          kind:
                            default: Issuer
                            description: "Kind of the issuer: `Issuer` or `ClusterIssuer`. Default: `Issuer`."
                            maxLength: 63
                            type: string
                          name:
                            description: Name of the issuer.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      mode:
                        default: OperatorManaged
                        description: |-
                          Source of the certificates: `OperatorManaged` (the operator issues them from a CA of its
                          own), `CertManager`, `Secret`, or `Disabled` for no TLS. Default: `OperatorManaged`.
                        enum:
                        - OperatorManaged
                        - CertManager
                        - Secret
                        - Disabled
                        type: string
                      secretName:
                        description: |-
                          Name of the Secret with `tls.crt`, `tls.key` and `ca.crt`. Required with mode `Secret`; with
                          mode `CertManager`, the Secret that cert-manager writes.
                        maxLength: 253
                        nullable: true
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: peer TLS cannot be switched on or off
                      rule: >-
                        self.mode == oldSelf.mode || (self.mode != 'Disabled' && oldSelf.mode !=
                        'Disabled')
                    - message: secretName is required with mode Secret
                      rule: self.mode != 'Secret' || has(self.secretName)
                    - message: issuerRef is required with mode CertManager
                      rule: self.mode != 'CertManager' || has(self.issuerRef)
                    - message: >-
                        secretName and caSecretName need mode Secret or CertManager, issuerRef needs
                        mode CertManager
                      rule: >-
                        self.mode != 'OperatorManaged' || !(has(self.secretName) ||
                        has(self.caSecretName) || has(self.issuerRef))
                    - message: duration must be at least 10m, and at least 1h with mode CertManager
                      rule: "self.duration.matches('[1-9].*[dw]') || duration(self.duration) >= duration(self.mode == 'CertManager' ? '1h' : '10m')"
                type: object
              update:
                default:
                  adoptOperatorChanges: false
                  minReadySeconds: 10
                  progressDeadline: 10m
                  strategy: RollingLeaderLast
                description: Rolling update of the members.
                properties:
                  adoptOperatorChanges:
                    default: false
                    description: |-
                      Restart members when a new version of the operator renders their pods differently. By
                      default, that waits for the next change of the spec.
                    type: boolean
                  minReadySeconds:
                    default: 10
                    description: "Seconds that a restarted member must have been ready before the next one is restarted. Default: `10`."
                    format: int32
                    maximum: 3600.0
                    minimum: 0.0
                    type: integer
                  progressDeadline:
                    default: 10m
                    description: "How long a restarted member may take to be ready before the update is reported as stalled. Default: `10m`."
                    maxLength: 32
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|[smhdw]))*$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration above zero, as in 15m or 1h30m
                      rule: self.matches('[1-9]')
                  strategy:
                    default: RollingLeaderLast
                    description: |-
                      How outdated pods are restarted: by the operator, one at a time with the leader last
                      (`RollingLeaderLast`), or only when you delete them (`Manual`). Default: `RollingLeaderLast`.
                    enum:
                    - RollingLeaderLast
                    - Manual
                    type: string
                type: object
              version:
                default: "0.4.0"
                description: |-
                  Version of the members, `major.minor.patch`. It is also the tag of the image, unless
                  `image` names another. Default: `0.4.0`.
                maxLength: 64
                pattern: ^[0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z.-]+)?$
                type: string
            type: object
            x-kubernetes-validations:
            - message: clusterDomain is immutable
              rule: >-
                has(self.clusterDomain) == has(oldSelf.clusterDomain) &&
                (!has(self.clusterDomain) || self.clusterDomain == oldSelf.clusterDomain)
            - message: clientSecrets needs tls.client.mode OperatorManaged
              rule: "!has(self.clientSecrets) || size(self.clientSecrets) == 0 || self.tls.client.mode == 'OperatorManaged'"
            - message: >-
                tls.client.authoritySecretName needs mode OperatorManaged, a clientAuth other
                than None, and auth.enabled
              rule: "!has(self.tls.client.authoritySecretName) || (self.tls.client.mode == 'OperatorManaged' && self.tls.client.clientAuth != 'None' && has(self.auth) && self.auth.enabled)"
            - message: >-
                the format Kamaji contains the key of the CA, so it cannot be used with
                tls.client.authoritySecretName
              rule: "!has(self.tls.client.authoritySecretName) || !has(self.clientSecrets) || self.clientSecrets.all(s, s.format != 'Kamaji')"
            - message: each init container and sidecar needs a unique name other than quorate
              rule: >-
                (!has(self.sidecars) || self.sidecars.all(c, c.name != 'quorate')) &&
                (!has(self.initContainers) || self.initContainers.all(c, c.name != 'quorate' &&
                (!has(self.sidecars) || self.sidecars.all(s, s.name != c.name))))
            - message: spec.backup reserves the volume names that start with quorate-backup-
              rule: "!(has(self.backup) && has(self.backup.url)) || !has(self.extraVolumes) || self.extraVolumes.all(v, !v.volume.name.startsWith('quorate-backup-'))"
            - message: >-
                spec.backup.url and spec.bootstrap.restore need a spec.version above 0.1.0;
                raise it
              rule: >-
                self.version != '0.1.0' || !((has(self.backup) && has(self.backup.url)) ||
                (has(self.bootstrap) && has(self.bootstrap.restore)))
          status:
            default:
              observedGeneration: -1
            description: The state of a cluster as last read, and the operator's records.
            nullable: true
            properties:
              backoff:
                description: Delay of the next operation after one that was aborted.
                nullable: true
                properties:
                  attempts:
                    description: Number of operations that were aborted in a row.
                    minimum: 0.0
                    type: integer
                  message:
                    description: Why the last operation was aborted.
                    maxLength: 2048
                    type: string
                  until:
                    description: Time at which the next operation may start.
                    format: date-time
                    maxLength: 1024
                    type: string
                required:
                - attempts
                - message
                - until
                type: object
              backup:
                description: The archive, as the leader last reported it.
                nullable: true
                properties:
                  firstRevision:
                    description: Oldest revision of the timeline that can be restored.
                    format: int64
                    nullable: true
                    type: integer
                  firstTime:
                    description: Earliest time of the timeline that can be restored.
                    format: date-time
                    maxLength: 1024
                    nullable: true
                    type: string
                  gap:
                    description: Why this timeline does not continue the one before it.
                    maxLength: 1024
                    nullable: true
                    type: string
                  health:
                    description: |-
                      State of the uploads: `Ready`, `NoBase`, `Lagging`, `Denied`, `Unreachable` or
                      `Misconfigured`.
                    maxLength: 32
                    nullable: true
                    type: string
                  lastBaseTime:
                    description: Time of the latest base, which is a full copy of the data.
                    format: date-time
                    maxLength: 1024
                    nullable: true
                    type: string
                  lastRevision:
                    description: Latest archived revision.
                    format: int64
                    nullable: true
                    type: integer
                  lastTime:
                    description: Latest archived time.
                    format: date-time
                    maxLength: 1024
                    nullable: true
                    type: string
                  problem:
                    description: Why the uploads fail or lag.
                    maxLength: 1024
                    nullable: true
                    type: string
                  timeline:
                    description: Timeline that the cluster writes.
                    maxLength: 1024
                    nullable: true
                    type: string
                  updateTime:
                    description: >-
                      Time at which these fields last changed. Revisions and times change at most
                      once a minute.
                    format: date-time
                    maxLength: 1024
                    nullable: true
                    type: string
                  url:
                    description: URL of the archive.
                    maxLength: 1024
                    nullable: true
                    type: string
                  verification:
                    description: >-
                      Scheduled verification. Present from just before its CronJob is created until
                      it is deleted.
                    nullable: true
                    properties:
                      creationTime:
                        description: Time at which the CronJob was created.
                        format: date-time
                        maxLength: 1024
                        nullable: true
                        type: string
                      failure:
                        description: Why the last scheduled verification failed. A later success clears it.
                        maxLength: 1024
                        nullable: true
                        type: string
                      lastSuccessTime:
                        description: Time at which the last successful verification finished.
                        format: date-time
                        maxLength: 1024
                        nullable: true
                        type: string
                    type: object
                type: object
              bootstrap:
                description: Progress of the creation of the cluster.
                nullable: true
                properties:
                  claimUID:
                    description: UID of the volume claim on which the cluster was created.
                    maxLength: 128
                    nullable: true
                    type: string
                  completedAt:
                    description: Time at which the cluster was created.
                    format: date-time
                    maxLength: 1024
                    nullable: true
                    type: string
                  directoryId:
                    description: ID of the data directory in which the cluster was created.
                    maxLength: 128
                    nullable: true
                    type: string
                  fromBackup:
                    description: Whether the cluster is created by `spec.bootstrap.restore`.
                    type: boolean
                  incarnation:
                    description: Number of volumes that the ordinal has had.
                    minimum: 0.0
                    type: integer
                  memberId:
                    description: ID of the first member.
                    maxLength: 16
                    type: string
                  ordinal:
                    description: Ordinal of the first member.
                    minimum: 0.0
                    type: integer
                  restored:
                    description: Restored data with which the cluster was created.
                    nullable: true
                    properties:
                      revision:
                        description: Revision of the data in the source cluster.
                        format: int64
                        nullable: true
                        type: integer
                      time:
                        description: Time of the data. A snapshot file has none.
                        format: date-time
                        maxLength: 1024
                        nullable: true
                        type: string
                      timeline:
                        description: Timeline of the archive that the data comes from.
                        maxLength: 1024
                        nullable: true
                        type: string
                      warning:
                        description: Set if the archive shows later changes that cannot be restored.
                        maxLength: 1024
                        nullable: true
                        type: string
                    type: object
                  state:
                    description: "`Pending`, `Issued` or `Done`."
                    maxLength: 16
                    type: string
                required:
                - incarnation
                - memberId
                - ordinal
                - state
                type: object
              certificates:
                description: Certificates.
                nullable: true
                properties:
                  client:
                    description: Certificates between clients and members.
                    nullable: true
                    properties:
                      caNotAfter:
                        description: Time at which the CA expires.
                        format: date-time
                        maxLength: 1024
                        nullable: true
                        type: string
                      notAfter:
                        description: Time at which the certificate expires.
                        format: date-time
                        maxLength: 1024
                        nullable: true
                        type: string
                      plaintext:
                        description: Clients without TLS are served as well.
                        type: boolean
                      serials:
                        default: []
                        description: Serial numbers of the certificates in use.
                        items:
                          maxLength: 1024
                          type: string
                        maxItems: 16
                        type: array
                    type: object
                  peer:
                    description: Certificates between members.
                    nullable: true
                    properties:
                      caNotAfter:
                        description: Time at which the CA expires.
                        format: date-time
                        maxLength: 1024
                        nullable: true
                        type: string
                      notAfter:
                        description: Time at which the certificate expires.
                        format: date-time
                        maxLength: 1024
                        nullable: true
                        type: string
                      plaintext:
                        description: Clients without TLS are served as well.
                        type: boolean
                      serials:
                        default: []
                        description: Serial numbers of the certificates in use.
                        items:
                          maxLength: 1024
                          type: string
                        maxItems: 16
                        type: array
                    type: object
                  phase:
                    description: Phase of a CA rotation.
                    maxLength: 32
                    nullable: true
                    type: string
                type: object
              clusterId:
                description: Cluster ID that etcd clients see, in hexadecimal. It never changes.
                maxLength: 16
                nullable: true
                type: string
              clusterUUID:
                description: UUID of the cluster. It never changes.
                maxLength: 36
                nullable: true
                type: string
              conditions:
                description: Conditions of the cluster.
                items:
                  description: A condition in the standard Kubernetes format.
                  properties:
                    lastTransitionTime:
                      description: Time at which `status` last changed.
                      format: date-time
                      maxLength: 1024
                      type: string
                    message:
                      description: Human-readable details.
                      maxLength: 2048
                      type: string
                    observedGeneration:
                      description: Generation of the spec that the condition describes.
                      format: int64
                      nullable: true
                      type: integer
                    reason:
                      description: Reason for the status, in one word.
                      maxLength: 64
                      type: string
                    status:
                      description: "`True`, `False` or `Unknown`."
                      maxLength: 8
                      type: string
                    type:
                      description: Type of the condition.
                      maxLength: 64
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              copies:
                description: Volumes that are copies from an earlier time, and their adoption.
                nullable: true
                properties:
                  adoption:
                    description: Adoption in progress.
                    nullable: true
                    properties:
                      newEpoch:
                        description: Epoch that the adoption starts.
                        minimum: 0.0
                        type: integer
                      ordinal:
                        description: Ordinal of the member whose data is kept, once it is chosen.
                        minimum: 0.0
                        nullable: true
                        type: integer
                      token:
                        description: Token of the request.
                        maxLength: 128
                        type: string
                    required:
                    - newEpoch
                    - token
                    type: object
                  claimUIDs:
                    description: UIDs of the volume claims.
                    items:
                      description: Identifies one instance of a volume, by the PVC's UID or the directory's ID.
                      maxLength: 1024
                      type: string
                    maxItems: 64
                    type: array
                  evidence:
                    description: Why the volumes count as copies.
                    maxLength: 2048
                    type: string
                  id:
                    description: Value for the annotation `quorate.dev/adopt-copies`.
                    maxLength: 16
                    type: string
                required:
                - claimUIDs
                - evidence
                - id
                type: object
              dbSize:
                description: Size of the stored data on the largest member, as in `1.2Gi`.
                maxLength: 16
                nullable: true
                type: string
              epoch:
                description: >-
                  Number of the epoch. A recovery from a lost quorum or from copied volumes
                  raises it.
                minimum: 0.0
                nullable: true
                type: integer
              lastRequests:
                description: Latest completed requests that were made through annotations.
                items:
                  description: A completed request that was made through an annotation.
                  properties:
                    request:
                      description: Name of the annotation.
                      maxLength: 64
                      type: string
                    result:
                      description: Result of the request.
                      maxLength: 512
                      type: string
                    time:
                      description: Time at which the request was carried out.
                      format: date-time
                      maxLength: 1024
                      type: string
                    token:
                      description: Token of the request.
                      maxLength: 128
                      type: string
                  required:
                  - request
                  - result
                  - time
                  - token
                  type: object
                maxItems: 10
                type: array
              leader:
                description: The leader.
                nullable: true
                properties:
                  memberId:
                    description: Member ID of the leader.
                    maxLength: 16
                    type: string
                  pod:
                    description: Pod of the leader.
                    maxLength: 253
                    type: string
                required:
                - memberId
                - pod
                type: object
              members:
                description: Members, by ordinal.
                items:
                  description: An ordinal and its member.
                  properties:
                    claim:
                      description: Volume claim of the member.
                      nullable: true
                      properties:
                        capacity:
                          description: Capacity of the volume.
                          maxLength: 32
                          nullable: true
                          type: string
                        name:
                          description: Name of the claim.
                          maxLength: 253
                          nullable: true
                          type: string
                        uid:
                          default: ""
                          description: UID of the claim.
                          maxLength: 128
                          type: string
                      type: object
                    dbSizeBytes:
                      description: Size of the stored data, in bytes, rounded up to a mebibyte.
                      format: int64
                      nullable: true
                      type: integer
                    endpoint:
                      description: URL of the member for clients.
                      maxLength: 512
                      nullable: true
                      type: string
                    incarnation:
                      description: Number of volumes that the ordinal has had.
                      minimum: 0.0
                      nullable: true
                      type: integer
                    lag:
                      description: Number of log entries that the member lacks, rounded up to a power of two.
                      format: int64
                      nullable: true
                      type: integer
                    lastContact:
                      description: >-
                        Time of the last response, to the minute. Only set while the member does not
                        respond.
                      format: date-time
                      maxLength: 1024
                      nullable: true
                      type: string
                    memberId:
                      description: ID of the member, if there is one.
                      maxLength: 16
                      nullable: true
                      type: string
                    memoryLimit:
                      description: >-
                        Memory limit that the member has now. It differs from the spec after an
                        in-place resize.
                      maxLength: 32
                      nullable: true
                      type: string
                    node:
                      description: Node on which the pod runs.
                      maxLength: 253
                      nullable: true
                      type: string
                    ordinal:
                      default: 0
                      description: Ordinal of the pod.
                      minimum: 0.0
                      type: integer
                    pod:
                      default: ""
                      description: Name of the pod.
                      maxLength: 253
                      type: string
                    podUID:
                      description: UID of the pod.
                      maxLength: 128
                      nullable: true
                      type: string
                    ready:
                      default: false
                      description: Whether the member serves linearizable reads.
                      type: boolean
                    revision:
                      description: Revision of the pod's template.
                      maxLength: 128
                      nullable: true
                      type: string
                    role:
                      default: ""
                      description: "`Voter`, `Learner` or `None`."
                      maxLength: 16
                      type: string
                    state:
                      default: ""
                      description: |-
                        State of the member: `Running`, `Starting`, `CatchingUp`, `Unreachable`, `Dead`, `Unjoined`,
                        `Removed`…
                      maxLength: 32
                      type: string
                    version:
                      description: Version of the member.
                      maxLength: 64
                      nullable: true
                      type: string
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - ordinal
                x-kubernetes-list-type: map
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              operation:
                description: Operation in progress.
                nullable: true
                properties:
                  abort:
                    description: Why the operation is being aborted.
                    maxLength: 32
                    nullable: true
                    type: string
                  attempts:
                    description: Number of attempts to transfer leadership during an update.
                    minimum: 0.0
                    nullable: true
                    type: integer
                  claimUID:
                    description: UID of the PVC when the operation started.
                    maxLength: 128
                    nullable: true
                    type: string
                  deadline:
                    description: Time at which the operation is aborted, or an update is reported as stalled.
                    format: date-time
                    maxLength: 1024
                    nullable: true
                    type: string
                  directoryId:
                    description: ID of the data directory of the new member.
                    maxLength: 128
                    nullable: true
                    type: string
                  evidence:
                    description: Reason for the replacement of a member.
                    maxLength: 1024
                    nullable: true
                    type: string
                  fromReplicas:
                    description: Number of voting members when the operation started.
                    minimum: 0.0
                    nullable: true
                    type: integer
                  id:
                    default: ""
                    description: ID of the operation.
                    maxLength: 16
                    type: string
                  incarnation:
                    description: Number of volumes that the ordinal has had, including the new one.
                    minimum: 0.0
                    nullable: true
                    type: integer
                  liveReplicas:
                    description: Number of pods when the operation started.
                    minimum: 0.0
                    nullable: true
                    type: integer
                  memberId:
                    description: ID of the member that is removed.
                    maxLength: 16
                    nullable: true
                    type: string
                  message:
                    description: What the operation waits for.
                    maxLength: 2048
                    nullable: true
                    type: string
                  newMemberId:
                    description: ID of the member that is added.
                    maxLength: 16
                    nullable: true
                    type: string
                  podUID:
                    description: UID of the pod that the operation removes or restarts.
                    maxLength: 128
                    nullable: true
                    type: string
                  revision:
                    description: Revision of the template that every pod gets.
                    maxLength: 128
                    nullable: true
                    type: string
                  sizeBytes:
                    description: Size that every volume gets, in bytes.
                    minimum: 0.0
                    nullable: true
                    type: integer
                  slot:
                    description: Ordinal that the operation acts on.
                    minimum: 0.0
                    nullable: true
                    type: integer
                  startedAt:
                    description: Time at which the operation started.
                    format: date-time
                    maxLength: 1024
                    nullable: true
                    type: string
                  toReplicas:
                    description: Number of voting members requested when the operation started.
                    minimum: 0.0
                    nullable: true
                    type: integer
                  transferAt:
                    description: Time at which a transfer of leadership was tried.
                    format: date-time
                    maxLength: 1024
                    nullable: true
                    type: string
                  transferTerm:
                    description: Term in which a transfer of leadership was tried.
                    minimum: 0.0
                    nullable: true
                    type: integer
                  type:
                    default: ""
                    description: "`ScaleUp`, `ScaleDown`, `Replace`, `Update`, `ExpandVolumes` or `Hibernate`."
                    maxLength: 32
                    type: string
                type: object
              phase:
                description: Summary of the conditions in one word.
                maxLength: 32
                nullable: true
                type: string
              quorum:
                description: State of the quorum, according to the last linearizable read.
                nullable: true
                properties:
                  configIndex:
                    description: Log index of the latest change of the membership.
                    minimum: 0.0
                    nullable: true
                    type: integer
                  healthy:
                    description: >-
                      Number of voting members that answer, have caught up and are in contact with
                      the leader.
                    format: int32
                    nullable: true
                    type: integer
                  needed:
                    description: Number of voting members that a quorum needs.
                    format: int32
                    nullable: true
                    type: integer
                  since:
                    description: Time at which the quorum was last gained or lost.
                    format: date-time
                    maxLength: 1024
                    nullable: true
                    type: string
                  state:
                    default: ""
                    description: "Whether there is a quorum: `True`, `False` or `Unknown`."
                    maxLength: 8
                    type: string
                  term:
                    description: Term of the leader.
                    format: int64
                    nullable: true
                    type: integer
                  voters:
                    description: Number of voting members.
                    format: int32
                    nullable: true
                    type: integer
                type: object
              ready:
                description: Ready voting members out of `spec.replicas`, as in `3/3`.
                maxLength: 16
                nullable: true
                type: string
              readyReplicas:
                description: Number of voting members that are ready.
                format: int32
                nullable: true
                type: integer
              recovery:
                description: Recovery from a lost quorum in progress.
                nullable: true
                properties:
                  evidence:
                    description: Findings about each member.
                    items:
                      maxLength: 1024
                      type: string
                    maxItems: 16
                    type: array
                  force:
                    description: Do not wait for pods on nodes that cannot be reached.
                    type: boolean
                  lastIndex:
                    description: >-
                      Index of that member's last log entry. Writes that were acknowledged after it
                      are lost.
                    minimum: 0.0
                    type: integer
                  newEpoch:
                    description: Epoch that the recovery starts.
                    minimum: 0.0
                    type: integer
                  ordinal:
                    description: Ordinal of that member.
                    minimum: 0.0
                    type: integer
                  startedAt:
                    description: Time at which the recovery started.
                    format: date-time
                    maxLength: 1024
                    type: string
                  survivor:
                    description: ID of the member whose data is kept.
                    maxLength: 64
                    type: string
                  token:
                    description: Token of the request.
                    maxLength: 128
                    type: string
                required:
                - evidence
                - lastIndex
                - newEpoch
                - ordinal
                - startedAt
                - survivor
                - token
                type: object
              replicas:
                description: Number of voting members.
                format: int32
                nullable: true
                type: integer
              restore:
                description: >-
                  The restore that creates the cluster. It stays after the cluster has been
                  created.
                nullable: true
                properties:
                  progress:
                    description: Percentage of the data that has been downloaded, while the state is `Running`.
                    maximum: 255.0
                    minimum: 0.0
                    nullable: true
                    type: integer
                  revision:
                    description: Revision of the data in the source cluster.
                    format: int64
                    nullable: true
                    type: integer
                  state:
                    default: Pending
                    description: |-
                      `Pending`, `Running`, `Following` (a standby), `Failed`, `Restored`, or `Empty` if the
                      archive was empty. Default: `Pending`.
                    maxLength: 16
                    type: string
                  time:
                    description: Time of the data. A snapshot file has none.
                    format: date-time
                    maxLength: 1024
                    nullable: true
                    type: string
                  timeline:
                    description: Timeline of the archive that the data comes from.
                    maxLength: 1024
                    nullable: true
                    type: string
                  updateTime:
                    description: >-
                      Time at which these fields last changed. For a standby, that is at most once a
                      minute.
                    format: date-time
                    maxLength: 1024
                    nullable: true
                    type: string
                  warning:
                    description: Set if the archive shows later changes that cannot be restored.
                    maxLength: 1024
                    nullable: true
                    type: string
                type: object
              revisionFloor:
                description: A revision that the cluster has reached.
                nullable: true
                properties:
                  epoch:
                    description: Epoch in which it was read.
                    minimum: 0.0
                    type: integer
                  revision:
                    description: The revision. It is updated at most once a minute.
                    format: int64
                    type: integer
                  time:
                    description: Time at which it was read.
                    format: date-time
                    maxLength: 1024
                    type: string
                required:
                - epoch
                - revision
                - time
                type: object
              selector:
                description: Label selector of the members' pods.
                maxLength: 512
                nullable: true
                type: string
              storage:
                description: Volumes of the members.
                nullable: true
                properties:
                  capacity:
                    description: Size of the smallest volume.
                    maxLength: 32
                    nullable: true
                    type: string
                  requested:
                    description: Size requested in `spec.storage.size`.
                    maxLength: 32
                    nullable: true
                    type: string
                  resizing:
                    default: false
                    description: Whether volumes are being resized.
                    type: boolean
                type: object
              switch:
                description: The live switch from etcd, until `spec.bootstrap.switch` is removed.
                nullable: true
                properties:
                  blockers:
                    description: What prevents the next step, each with its remedy.
                    items:
                      maxLength: 1024
                      type: string
                    maxItems: 64
                    type: array
                  lag:
                    description: Number of revisions that this cluster is behind etcd.
                    format: int64
                    nullable: true
                    type: integer
                  lastAttempt:
                    description: The last attempt, in either direction.
                    nullable: true
                    properties:
                      failure:
                        description: Why it was aborted, if it was.
                        maxLength: 1024
                        nullable: true
                        type: string
                      number:
                        default: 0
                        description: Number of the attempt.
                        format: int64
                        type: integer
                    type: object
                  observedFinish:
                    description: Last value of `finish` for which an attempt was made.
                    maxLength: 1024
                    nullable: true
                    type: string
                  revision:
                    default: 0
                    description: Revision of this cluster's data.
                    format: int64
                    type: integer
                  stage:
                    default: ""
                    description: |-
                      `Pending`, or a stage of `quorate switch status`. This cluster serves in `Active` and
                      `Done`.
                    maxLength: 32
                    type: string
                  updateTime:
                    description: >-
                      Time at which these fields last changed. `revision` and `lag` change at most
                      once a minute.
                    format: date-time
                    maxLength: 1024
                    nullable: true
                    type: string
                  warnings:
                    description: What deserves attention, but prevents nothing.
                    items:
                      maxLength: 1024
                      type: string
                    maxItems: 64
                    type: array
                type: object
              updatedReplicas:
                description: Number of voting members that run `spec.version`.
                format: int32
                nullable: true
                type: integer
              usage:
                description: Size of the data and its limits, as the members last reported them.
                nullable: true
                properties:
                  inUseBytes:
                    default: 0
                    description: Size of the data that counts toward the quota.
                    minimum: 0.0
                    type: integer
                  memoryLimitBytes:
                    default: 0
                    description: Memory limit.
                    minimum: 0.0
                    type: integer
                  memoryNeededBytes:
                    default: 0
                    description: Smallest memory limit that holds the data.
                    minimum: 0.0
                    type: integer
                  quotaBytes:
                    default: 0
                    description: Quota.
                    minimum: 0.0
                    type: integer
                type: object
              version:
                description: Versions of the members.
                nullable: true
                properties:
                  current:
                    description: Lowest version among the running members.
                    maxLength: 64
                    nullable: true
                    type: string
                  feature:
                    description: Deprecated, and never set. Use `featureLevel`.
                    maxLength: 64
                    nullable: true
                    type: string
                  featureLevel:
                    description: >-
                      Feature level of the cluster. A version that does not support it can no longer
                      run.
                    format: int32
                    nullable: true
                    type: integer
                  target:
                    description: Version requested in `spec.version`.
                    maxLength: 64
                    nullable: true
                    type: string
                type: object
            type: object
        required:
        - spec
        title: KvCluster
        type: object
        x-kubernetes-validations:
        - message: "metadata.name is too long: at most 45 characters are allowed, because pod labels contain it"
          optionalOldSelf: true
          rule: oldSelf.hasValue() || size(self.metadata.name) <= 45
        - message: >-
            metadata.name must start with a letter and contain only lower-case letters,
            digits and '-', because Services are named after it
          optionalOldSelf: true
          rule: oldSelf.hasValue() || self.metadata.name.matches('^[a-z][-a-z0-9]*$')
        - message: volumes cannot shrink
          rule: >-
            self.spec.storage.size == oldSelf.spec.storage.size ||
            quantity(self.spec.storage.size).compareTo(quantity(oldSelf.spec.storage.size)) >= 0 || (has(self.status)
            && has(self.status.storage) && has(self.status.storage.capacity) &&
            quantity(self.spec.storage.size).compareTo(quantity(self.status.storage.capacity)) >= 0)
        - message: >-
            bootstrap cannot be changed once the cluster exists; to restore a backup,
            create another KvCluster
          rule: "!has(self.spec.bootstrap) || !has(self.status) || !has(self.status.clusterUUID) || (has(oldSelf.spec.bootstrap) && self.spec.bootstrap == oldSelf.spec.bootstrap) || (has(self.spec.bootstrap.switch) && has(self.status.switch)) || (has(self.spec.bootstrap.restore) && has(self.status.bootstrap) && (self.status.bootstrap.state == 'Pending' ? has(self.status.bootstrap.fromBackup) : self.status.bootstrap.state == 'Done' && !has(self.spec.bootstrap.restore.at) && !has(self.spec.bootstrap.restore.timeline) && !self.spec.bootstrap.restore.follow && (has(self.status.bootstrap.fromBackup) || self.spec.bootstrap.restore.ifEmpty == 'New')))"
        - message: >-
            spec.bootstrap.switch cannot be removed while etcd serves the clients; finish
            the switch, or point the clients at etcd and delete the KvCluster
          rule: "!has(oldSelf.spec.bootstrap) || !has(oldSelf.spec.bootstrap.switch) || (has(self.spec.bootstrap) && has(self.spec.bootstrap.switch)) || !has(self.status) || !has(self.status.clusterUUID) || !has(self.status.switch) || self.status.switch.stage in ['Active','Done']"
        - message: spec.clientSecrets names one of the operator's own Secrets; choose another name
          optionalOldSelf: true
          rule: >-
            oldSelf.hasValue() || !has(self.spec.clientSecrets) ||
            self.spec.clientSecrets.all(s, s.format == 'ClusterAPI' ||
            ['peer-ca','peer-tls','client-ca','client-tls','client-credentials'].all(own, !s.name.endsWith('-' + own) ||
            s.name.substring(0, size(s.name) - size(own) - 1) != self.metadata.name))
        - message: >-
            spec.bootstrap.restore cannot be removed before the cluster exists; to start
            empty, delete the KvCluster and its PVC
          rule: "!has(oldSelf.spec.bootstrap) || !has(oldSelf.spec.bootstrap.restore) || (has(self.spec.bootstrap) && has(self.spec.bootstrap.restore)) || !has(self.status) || !has(self.status.bootstrap) || self.status.bootstrap.state == 'Done'"
    selectableFields:
    - jsonPath: .spec.version
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: kvkeyspaces.quorate.dev
spec:
  group: quorate.dev
  names:
    categories:
    - all
    - quorate
    kind: KvKeyspace
    plural: kvkeyspaces
    shortNames:
    - kvk
    singular: kvkeyspace
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.phase
      name: Status
      type: string
    - jsonPath: .status.clusters
      name: Clusters
      type: string
    - jsonPath: .status.size
      name: Size
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "A keyspace: one tenant's store, with its own keys, leases and limits, in shared clusters."
        properties:
          spec:
            description: "A keyspace: one tenant's store, with its own keys, leases and limits, in shared clusters."
            properties:
              adopt:
                default: false
                description: |-
                  Take over keyspaces of this name that already exist in the clusters, with their keys. Their
                  previous clients lose access. It also lets a partition switch to its restored copy in
                  another cluster.
                type: boolean
              clientSecrets:
                description: >-
                  Copies of the Secret `<name>-credentials` in the formats that other tools
                  expect.
                items:
                  description: Credentials for one consumer.
                  properties:
                    format:
                      description: |-
                        Format of the Secret: `HyperShift`, `VCluster`, `ClusterAPI` or `Kamaji`. `Kamaji` includes
                        the key of the client CA, so its holder can authenticate as any user.
                      enum:
                      - Kamaji
                      - HyperShift
                      - VCluster
                      - ClusterAPI
                      type: string
                    name:
                      description: |-
                        Name of the Secret. For `ClusterAPI`, the name of the Cluster: its Secrets are
                        `<name>-etcd` and `<name>-apiserver-etcd-client`.
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                  required:
                  - format
                  - name
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
                x-kubernetes-validations:
                - message: >-
                    the format Kamaji contains the key of the CA, which would give access to every
                    keyspace
                  rule: self.all(it, it.format != 'Kamaji')
              credentialsRevision:
                description: >-
                  Raise this number to issue a new certificate, and to reject all earlier ones
                  immediately.
                maximum: 1000000.0
                minimum: 1.0
                nullable: true
                type: integer
              limits:
                description: "Rate limits, which each member enforces separately. Default: none."
                nullable: true
                properties:
                  requestsPerSecond:
                    description: "Requests per second. Default: no limit."
                    minimum: 1.0
                    nullable: true
                    type: integer
                  writeBytesPerSecond:
                    description: "Bytes written per second, as in `256Ki`. Default: no limit."
                    maxLength: 16
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a size, as in 256Ki or 1M
                      rule: self.matches('^[0-9]+([.][0-9]+)?([KMGT]i|[kMGT])?$')
                type: object
              partitions:
                description: |-
                  The parts of the keyspace, each in a different cluster. A partition can be added, but not
                  removed.
                items:
                  description: The part of a keyspace that is stored in one cluster.
                  properties:
                    cluster:
                      description: |-
                        Name of a KvCluster in this namespace that sets `spec.tls.client.authoritySecretName`. A
                        change moves the partition while it is in use.
                      maxLength: 45
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    name:
                      description: Name of the partition. Its Service is `<keyspace>-<name>`.
                      maxLength: 17
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    prefixes:
                      description: |-
                        Key prefixes to store in this partition. If any partition has prefixes, exactly one must
                        have none, and it stores all other keys. A prefix that holds keys cannot change its
                        partition.
                      items:
                        maxLength: 256
                        minLength: 1
                        type: string
                      maxItems: 256
                      type: array
                    quota:
                      description: "Limit on the size of the current keys, values and leases, as in `512Mi`. Default: none."
                      maxLength: 16
                      minimum: 1.0
                      nullable: true
                      x-kubernetes-int-or-string: true
                    resources:
                      description: |-
                        Kubernetes resources to store in this partition, as in `/events` or
                        `coordination.k8s.io/leases`. This field only determines `status.apiServerFlags`.
                      items:
                        maxLength: 128
                        pattern: ^[-.a-z0-9]*/[a-z0-9]+$
                        type: string
                      maxItems: 16
                      type: array
                  required:
                  - cluster
                  - name
                  type: object
                maxItems: 16
                minItems: 1
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
                x-kubernetes-validations:
                - message: a partition cannot be removed
                  rule: oldSelf.all(old, self.exists(it, it.name == old.name))
                - message: each partition must be in a different cluster
                  rule: self.all(one, self.exists_one(it, it.cluster == one.cluster))
                - message: one partition must have no resources, so that it stores all the others
                  rule: self.exists(it, !has(it.resources) || size(it.resources) == 0)
                - message: exactly one partition must have no prefixes, so that it stores all other keys
                  rule: >-
                    self.all(it, !has(it.prefixes) || size(it.prefixes) == 0) ||
                    self.exists_one(it, !has(it.prefixes) || size(it.prefixes) == 0)
                - message: quota must be a size, as in 512Mi or 2G
                  rule: >-
                    self.all(it, !has(it.quota) || type(it.quota) == int ||
                    it.quota.matches('^[0-9]+([.][0-9]+)?([KMGT]i|[kMGT])?$'))
              suspend:
                default: false
                description: Reject the keyspace's clients, for example during a restore.
                type: boolean
              whenDeleted:
                default: Retain
                description: |-
                  What happens to the keys when this resource is deleted: `Retain` or `Delete`. Its
                  credentials stop working in both cases. Default: `Retain`.
                enum:
                - Retain
                - Delete
                type: string
            required:
            - partitions
            type: object
            x-kubernetes-validations:
            - message: >-
                credentialsRevision cannot be lowered or removed, because earlier certificates
                would work again
              rule: "!has(oldSelf.credentialsRevision) || has(self.credentialsRevision) && self.credentialsRevision >= oldSelf.credentialsRevision"
          status:
            default:
              observedGeneration: -1
            description: The state of a keyspace as last read.
            nullable: true
            properties:
              apiServerFlags:
                description: The flags that make kube-apiserver store its resources in the partitions.
                items:
                  maxLength: 131072
                  type: string
                maxItems: 64
                type: array
              clusters:
                description: Names of the clusters, separated by commas.
                maxLength: 1024
                nullable: true
                type: string
              conditions:
                description: "Conditions of the keyspace: `Ready`, `Moving`, `Reconciling` and `Stalled`."
                items:
                  description: A condition in the standard Kubernetes format.
                  properties:
                    lastTransitionTime:
                      description: Time at which `status` last changed.
                      format: date-time
                      maxLength: 1024
                      type: string
                    message:
                      description: Human-readable details.
                      maxLength: 2048
                      type: string
                    observedGeneration:
                      description: Generation of the spec that the condition describes.
                      format: int64
                      nullable: true
                      type: integer
                    reason:
                      description: Reason for the status, in one word.
                      maxLength: 64
                      type: string
                    status:
                      description: "`True`, `False` or `Unknown`."
                      maxLength: 8
                      type: string
                    type:
                      description: Type of the condition.
                      maxLength: 64
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              credentials:
                description: The CAs in the Secret `<name>-credentials`.
                nullable: true
                properties:
                  added:
                    description: >-
                      The CAs in `trusted` that were added at `addedTime`. Clients may not have
                      loaded them yet.
                    items:
                      maxLength: 1024
                      type: string
                    maxItems: 64
                    type: array
                  addedTime:
                    description: Time at which `ca.crt` last gained a CA.
                    format: date-time
                    maxLength: 1024
                    nullable: true
                    type: string
                  issuer:
                    default: ""
                    description: The CA of the certificate.
                    maxLength: 1024
                    type: string
                  issuerTime:
                    description: Time at which the CA of the certificate last changed.
                    format: date-time
                    maxLength: 1024
                    nullable: true
                    type: string
                  previousIssuer:
                    description: >-
                      The CA of the certificate before `issuerTime`. Clients may still use that
                      certificate.
                    maxLength: 1024
                    nullable: true
                    type: string
                  trusted:
                    default: []
                    description: The CAs in `ca.crt`.
                    items:
                      maxLength: 1024
                      type: string
                    maxItems: 64
                    type: array
                type: object
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              partitions:
                description: The partitions.
                items:
                  description: The state of one partition.
                  properties:
                    cluster:
                      default: ""
                      description: Name of the KvCluster that serves it.
                      maxLength: 1024
                      type: string
                    created:
                      default: false
                      description: >-
                        Whether the partition has existed in its cluster. The operator never creates it
                        twice.
                      type: boolean
                    endpoint:
                      default: ""
                      description: The URL that clients connect to.
                      maxLength: 1024
                      type: string
                    formerClusters:
                      description: >-
                        The KvClusters that it has moved away from. The operator removes the copies
                        there.
                      items:
                        maxLength: 1024
                        type: string
                      maxItems: 16
                      type: array
                    keys:
                      default: 0
                      description: Number of keys.
                      minimum: 0.0
                      type: integer
                    moveId:
                      description: ID of the current move, which both clusters use.
                      maxLength: 1024
                      nullable: true
                      type: string
                    moveTime:
                      description: Time at which its last move ended.
                      format: date-time
                      maxLength: 1024
                      nullable: true
                      type: string
                    movingTo:
                      description: >-
                        Name of the KvCluster that it is moving to. It is recorded before the move
                        starts.
                      maxLength: 1024
                      nullable: true
                      type: string
                    name:
                      default: ""
                      description: Name of the partition.
                      maxLength: 1024
                      type: string
                    usedBytes:
                      default: 0
                      description: Bytes that count toward the quota.
                      minimum: 0.0
                      type: integer
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              phase:
                description: Reason of the condition `Ready`.
                maxLength: 1024
                nullable: true
                type: string
              size:
                description: Size of all partitions, as in `1.2Mi`.
                maxLength: 1024
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: KvKeyspace
        type: object
        x-kubernetes-validations:
        - message: >-
            metadata.name must start with a letter, and have at most 45 lowercase letters,
            digits and hyphens
          optionalOldSelf: true
          rule: >-
            oldSelf.hasValue() ||
            self.metadata.name.matches('^[a-z]([-a-z0-9]{0,43}[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: v1
kind: Namespace
metadata:
  name: quorate-system
  labels:
    # The operator meets the strictest Pod Security Standard.
    pod-security.kubernetes.io/enforce: restricted
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: quorate-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
---
# People with the built-in roles of a namespace may do with its clusters and keyspaces what the role says.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-operator-view
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [quorate.dev]
    resources: [kvclusters, kvclusters/status, kvclusters/scale, kvkeyspaces, kvkeyspaces/status]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-operator-edit
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [quorate.dev]
    resources: [kvclusters, kvclusters/scale, kvkeyspaces]
    verbs: [create, update, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-operator-admin
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [quorate.dev]
    resources: [kvclusters, kvkeyspaces]
    verbs: [deletecollection]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-operator
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
rules:
  - apiGroups: [quorate.dev]
    resources: [kvclusters, kvkeyspaces]
    verbs: [get, list, watch, patch]
  - apiGroups: [quorate.dev]
    resources: [kvclusters/status, kvkeyspaces/status]
    verbs: [get, update, patch]
  - apiGroups: [quorate.dev]
    resources: [kvclusters/finalizers, kvkeyspaces/finalizers]
    verbs: [update]
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, patch, delete]
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [services, configmaps, serviceaccounts]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, patch, delete]
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [batch]
    resources: [cronjobs]
    verbs: [get, create, patch, delete]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [get, create, patch, delete]
---
# What belongs to no namespace: is a lost node really gone, can a volume grow.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-operator-reads
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get]
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: quorate-operator
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: quorate-operator
subjects:
  - kind: ServiceAccount
    name: quorate-operator
    namespace: quorate-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: quorate-operator-reads
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: quorate-operator-reads
subjects:
  - kind: ServiceAccount
    name: quorate-operator
    namespace: quorate-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: quorate-operator-lease
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
rules:
  # A name cannot restrict `create`: the object does not exist yet.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [quorate-operator]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: quorate-operator-lease
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: quorate-operator-lease
subjects:
  - kind: ServiceAccount
    name: quorate-operator
    namespace: quorate-system
---
apiVersion: v1
kind: Service
metadata:
  name: quorate-operator-metrics
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
spec:
  selector:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/component: operator
  ports:
    - name: http
      port: 8080
      targetPort: http
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: quorate-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
spec:
  replicas: 1
  # The old operator is gone before the new one works: they may differ in what they want.
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate-operator
      app.kubernetes.io/instance: quorate
      app.kubernetes.io/component: operator
  template:
    metadata:
      labels:
        app.kubernetes.io/component: operator
        app.kubernetes.io/instance: quorate
        app.kubernetes.io/managed-by: kubectl
        app.kubernetes.io/name: quorate-operator
        app.kubernetes.io/part-of: quorate
        app.kubernetes.io/version: 0.4.0
      annotations:
        kubectl.kubernetes.io/default-container: operator
    spec:
      serviceAccountName: quorate-operator
      enableServiceLinks: false
      securityContext:
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 30
      containers:
        - name: operator
          image: quorate/quorate:0.4.0
          imagePullPolicy: IfNotPresent
          args:
            - operator
            - run
            - --listen=0.0.0.0:8080
            - --leader-elect=true
            - --lease-name=quorate-operator
            - --log-level=info
            - --log-format=json
            - --max-concurrent-reconciles=8
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
          ports:
            - name: http
              containerPort: 8080
          # Alive: the loop turns. Ready: the Kubernetes API answers and knows KvCluster.
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 20
            failureThreshold: 3
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 50m
              memory: 64Mi
      tolerations:
        # Leave a dead node at once, and not after five minutes. Its members need the operator.
        - key: node.kubernetes.io/not-ready
          operator: Exists
          effect: NoExecute
          tolerationSeconds: 0
        - key: node.kubernetes.io/unreachable
          operator: Exists
          effect: NoExecute
          tolerationSeconds: 0
---
# Warns in `kubectl apply` about settings that are valid but risky.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: quorate-operator-warnings
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
spec:
  # A warning must never block a request.
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [quorate.dev]
        apiVersions: [v1alpha1]
        operations: [CREATE, UPDATE]
        resources: [kvclusters]
  validations:
    - expression: object.spec.replicas % 2 == 1
      messageExpression: >-
        "spec.replicas: " + string(object.spec.replicas) + " members tolerate no more failures than "
        + string(object.spec.replicas - 1) + "; use an odd number"
    - expression: object.spec.storage.whenDeleted != 'Delete'
      message: "spec.storage.whenDeleted is Delete, so deleting this KvCluster also deletes its data"
    - expression: object.spec.tls.client.mode != 'Disabled'
      message: "spec.tls.client.mode is Disabled, so client traffic is not encrypted"
    - expression: object.spec.tls.peer.mode != 'Disabled'
      message: "spec.tls.peer.mode is Disabled, so traffic between members is not encrypted"
    - expression: "!has(object.spec.repair.corruptMember)"
      message: "spec.repair.corruptMember is deprecated and ignored: remove it"
---
# Kubernetes would remove the members at once, although the operator keeps them for their tenants.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: quorate-operator-foreground-deletion
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [quorate.dev]
        apiVersions: [v1alpha1]
        operations: [DELETE]
        resources: [kvclusters]
  matchConditions:
    - name: in-a-pool
      expression: oldObject.spec.?tls.?client.?authoritySecretName.hasValue()
  validations:
    - expression: >-
        dyn(request.options).?propagationPolicy.orValue('') != 'Foreground'
        || oldObject.metadata.?annotations[?'quorate.dev/replace-cluster'].orValue('') == 'true'
      messageExpression: >-
        "a deletion in the foreground would stop the keyspaces of this KvCluster: delete it in the background, or run `kubectl -n "
        + request.namespace + " annotate kvc " + oldObject.metadata.name + " quorate.dev/replace-cluster=true` first"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: quorate-operator-warnings
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
spec:
  policyName: quorate-operator-warnings
  validationActions: [Warn]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: quorate-operator-foreground-deletion
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
spec:
  policyName: quorate-operator-foreground-deletion
  validationActions: [Deny]
