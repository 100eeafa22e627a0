# What each condition reason means and what to do about it. `kubectl quorate status` prints the
# remedies, and docs/troubleshooting.md is rendered from this table:
#
#     UPDATE_GOLDENFILES=1 cargo test --workspace --bins kubectl::advice
#
# kind      Problem needs the user, Pending and Progress end automatically, Requested follows from
#           the spec, and Healthy needs no remedy.
# remedies  The first one whose `when` occurs in the condition's message applies. The last one has
#           no `when`. In commands, {name}, {pod} and {-n} stand for the cluster, the affected pod
#           and the namespace flag.

- title: Pods
  entries:
    - reasons: [MemberNotReady]
      kind: Problem
      meaning: A member is not serving, but the cluster has a quorum. After a restart, a member replays its log before it is ready.
      remedies:
        - text: If the member has just restarted, wait. Otherwise check its events and its log.
          commands: ["kubectl describe pod {pod} {-n}", "kubectl quorate logs {pod} {-n}"]
    - reasons: [Unschedulable, Pending]
      kind: Problem
      meaning: A pod has not started for 30 seconds. The message quotes the scheduler or the kubelet.
      remedies:
        - text: Add node capacity or the labels that the pod requires, or relax spec.resources and spec.scheduling. With spec.scheduling.requireSpread, each member needs its own node, and Zone needs three zones.
          commands: ["kubectl describe pod {pod} {-n}"]
    - reasons: [ImagePullFailed]
      kind: Problem
      meaning: The kubelet cannot pull the image.
      remedies:
        - text: Correct spec.image or spec.version, or make the image available to the nodes.
          commands: ["kubectl describe pod {pod} {-n}"]
    - reasons: [FailedCreate]
      kind: Problem
      meaning: A ResourceQuota or an admission policy rejects a pod. The StatefulSet controller retries with a delay of up to 15 minutes.
      remedies:
        - text: Raise the quota or satisfy the policy. Kubernetes then retries.
          commands: ["kubectl describe statefulset {name} {-n}"]
    - reasons: [CrashLooping]
      kind: Problem
      meaning: A member exits repeatedly. The message quotes its last log line. Exit code 4 means that it rejects its data directory.
      remedies:
        - &memory
          when: spec.resources.limits.memory
          text: Raise spec.resources.limits.memory. The members keep their data.
          commands: ["kubectl edit kvc {name} {-n}"]
        - text: Read the log of the last run, and follow its remedy. Replace the member only if that says so.
          commands: ["kubectl quorate logs {pod} --previous {-n}", "kubectl quorate replace {pod} {-n}"]
    - reasons: [SidecarFailed]
      kind: Problem
      meaning: A member is running, but a sidecar in its pod is not. The pod is not ready, so the Service sends it no clients. The operator does not replace a member for this reason.
      remedies:
        - text: Correct or remove the container that the message names. The operator then restarts the pod.
          commands: ["kubectl describe pod {pod} {-n}"]
    - reasons: [PodStuckTerminating]
      kind: Problem
      meaning: A pod has not terminated, usually because its node is unreachable. Kubernetes does not start it elsewhere until the node is deleted or has the taint `node.kubernetes.io/out-of-service`.
      remedies:
        - text: Bring the node back. If it is permanently off, replace the member with `kubectl quorate replace POD`, or delete the Node object so that the pod starts elsewhere.

- title: The spec
  entries:
    - reasons: [InvalidSpec]
      kind: Problem
      meaning: The spec is invalid, and the message names the field. The last valid spec stays in effect. An operator that starts after the change has not seen a valid spec, so it does nothing until the field is corrected, except delete the cluster on request.
      remedies:
        - &correct
          text: Correct the field that the message names. Until then, the last valid values stay in effect.
          commands: ["kubectl edit kvc {name} {-n}"]
    - reasons: [SettingsRefused]
      kind: Problem
      meaning: A member has rejected a setting that changes without a restart, such as the quota, compaction or the log level. A member that is older than the operator may support fewer settings.
      remedies: [*correct]
    - reasons: [StepFailed]
      kind: Problem
      meaning: A step has failed more than once, and the message quotes the error. Repairs and scaling that do not depend on the step continue.
      remedies:
        - text: Fix the cause that the message names, such as a policy, a quota, a missing permission or another object with the same name. The operator retries every 30 seconds, and immediately when the spec changes.
    - reasons: [PasswordMissing]
      kind: Problem
      meaning: A Secret that `spec.auth` names is missing, unreadable, or has no valid key `password`. A new cluster waits for it. An existing cluster keeps its current [users and roles](security.md#users-and-roles).
      remedies:
        - text: Create or correct the Secret that the message names.
          commands: ["kubectl create secret generic SECRET {-n} --from-literal=password=PASSWORD"]
    - reasons: [Paused]
      kind: Requested
      meaning: "`spec.paused` is true, so the operator reports the status and changes nothing. An interrupted operation resumes afterward."
      remedies:
        - text: Set spec.paused to false to continue. Until then, the operator repairs nothing.
    - reasons: [Hibernated]
      kind: Requested
      meaning: All pods are stopped because `spec.hibernate` is true, and the data is kept. The cluster is Ready, because it matches its spec, but not Available. It cannot be scaled in this state.
      remedies:
        - text: Wake the cluster when you need it.
          commands: ["kubectl quorate wake {name} {-n}"]

- title: Quorum and membership
  entries:
    - reasons: [NoQuorum, QuorumLost]
      kind: Problem
      meaning: Fewer than a majority of the voters can participate, and the message gives the evidence for each voter. The cluster resumes as soon as a majority runs with its data. The operator changes no membership until then. See [Recover from a lost quorum](runbook.md#recover-from-a-lost-quorum). A new cluster also reports NoQuorum until its first member has started, which needs no action.
      remedies:
        - *memory
        - when: None of them has any data left
          text: Restore the volumes. If they are lost, restore the cluster from a backup (docs/backup.md).
        - when: A recovery has been requested
          text: Wait. If the recovery waits for a pod on a lost node, make sure that the node is off, and delete its Node object.
        - when: as soon as its pod runs
          text: Find out why the pod is not running. Do not delete its volume.
          commands: ["kubectl describe pod {pod} {-n}"]
        - text: Bring the pods and their nodes back, and do not delete any volume. Recover the quorum only if a majority is permanently lost.
          commands: ["kubectl quorate recover-quorum {name} {-n}"]
    - reasons: [Unreachable]
      kind: Problem
      meaning: The operator could not read the membership, a volume, a member or a Secret. It never treats an unreachable member as lost. The phase is `Unknown`, and READY counts the pods that Kubernetes reports as ready. In the condition BackupReady, this reason means that the bucket does not respond to the leader, or responds with an error.
      remedies:
        - when: The backup cannot be written
          text: Check the bucket and spec.backup.endpoint. If the endpoint is a Service with another target port, allow that port in spec.networkPolicy.egress.
        - text: Check that the pods are running. If they are, check that the operator can reach them (NetworkPolicy, DNS) and read their Secrets.
          commands: ["kubectl get pods {-n} -l app.kubernetes.io/instance={name}"]
    - reasons: [WouldLoseQuorum]
      kind: Problem
      meaning: A removal or a restart would leave fewer healthy voters than a majority, so the operator waits.
      remedies:
        - text: Repair the members that are not ready. The change then continues automatically.
          commands: ["kubectl describe pod {pod} {-n}"]
    - reasons: [MemberLost]
      kind: Problem
      meaning: A member is lost or about to be lost, and the operator does not replace it automatically. Either `spec.repair` requires confirmation, or it is the only member. See [Replace a member](runbook.md#replace-a-member).
      remedies:
        - when: it is the only voter
          text: Set spec.replicas to 3. To cancel a replacement that you requested, remove the annotation instead.
          commands: ["kubectl annotate kvc {name} {-n} quorate.dev/replace-member-"]
        - text: If the member is permanently lost, replace it.
          commands: ["kubectl quorate replace {pod} {-n}"]
    - reasons: [LearnerStuck]
      kind: Problem
      meaning: A new member did not catch up within `spec.repair.learnerDeadline`, so the operator removed it.
      remedies:
        - text: Check the pod, its disk and its network, or raise spec.repair.learnerDeadline. The operator tries again after a delay.
          commands: ["kubectl describe pod {pod} {-n}"]
    - reasons: [UpdateStalled]
      kind: Problem
      meaning: A pod was restarted with the latest template and has not become ready, or a PodDisruptionBudget does not allow its restart. The operator restarts no other pod.
      remedies:
        - *memory
        - when: cannot be stopped for the update
          text: Make the other pods ready, or relax the budget.
          commands: ["kubectl get poddisruptionbudgets {-n}"]
        - text: Read the member's log, then correct or revert the spec. The update continues automatically.
          commands: ["kubectl quorate logs {pod} {-n}"]
    - reasons: [DataDoesNotFit, UpdateRolledBack]
      kind: Problem
      meaning: The data exceeds a lower memory limit or quota in the spec, so the members keep their present one. See [Lower the memory limit or the quota](upgrades.md#lower-the-memory-limit-or-the-quota).
      remedies:
        - when: was rolled back
          text: Raise the memory limit. To try the same limit again, revert the spec, delete keys and compact first.
          commands: ["kubectl edit kvc {name} {-n}"]
        - text: Raise the value that the message names, or delete keys and compact.
          commands: ["kubectl edit kvc {name} {-n}"]
    - reasons: [ForeignChange]
      kind: Problem
      meaning: The cluster has a member that the operator did not add.
      remedies:
        - text: Remove the member with the ID that the message names.
          commands: ["kubectl quorate member remove ID -k {name} {-n}"]
    - reasons: [RecoveryRefused]
      kind: Problem
      meaning: The operator has rejected the annotation `quorate.dev/recover-quorum` and changed nothing. The cluster has a quorum, the epoch differs from `status.epoch`, the chosen member has no data or does not respond, or the annotation is malformed. It also reports copied volumes from which no cluster can start.
      remedies:
        - when: copies
          text: Name another copy as the message says, or restore the cluster from its archive (docs/backup.md).
        - text: Remove the request. Make a new one if you still need it.
          commands: ["kubectl annotate kvc {name} {-n} quorate.dev/recover-quorum-", "kubectl quorate recover-quorum {name} {-n}"]
    - reasons: [Recovering]
      kind: Pending
      meaning: A [quorum recovery](runbook.md#recover-from-a-lost-quorum) is in progress. It waits for `spec.recovery.minOutage`, for old pods to terminate, and for the survivor. `status.recovery` shows what each voter holds. An adoption of copied volumes has this reason too.
      remedies:
        - text: Wait. If a pod on a lost node blocks the recovery, make sure that the node is off, and delete its Node object.

- title: Storage
  entries:
    - reasons: [VolumePending, VolumeMissing]
      kind: Problem
      meaning: A member has no PVC, its PVC is not bound, or its volume is empty. The operator replaces a member that has lost its volume, as long as the cluster has a quorum.
      remedies:
        - text: Check that the StorageClass exists and has capacity.
          commands: ["kubectl describe pvc data-{pod} {-n}"]
    - reasons: [NoSpace]
      kind: Problem
      meaning: "The quota, a volume or the memory is full. Members reject writes that add data with `etcdserver: mvcc: database space exceeded`, and still serve reads, deletes and compaction. See [Sizing](monitoring.md#sizing)."
      remedies:
        - text: Raise the field that the message names. Only a change of spec.resources restarts the members. Alternatively, delete keys and compact.
          commands: ["kubectl quorate du -k {name} {-n}"]
    - reasons: [DataDamaged]
      kind: Problem
      meaning: A member is [repairing damaged data](runbook.md#quoratehistorydamaged), which normally takes seconds. Until then, the operator removes no other member and deletes no other volume, because any of them may have the only intact copy of a record.
      remedies:
        - text: If this lasts, the message names what is missing, and the member's log names the keys. Delete no volume.
          commands: ["kubectl logs {pod} {-n}"]
    - reasons: [DiskStalled]
      kind: Problem
      meaning: Writes to a member's volume do not complete. The member [keeps serving](internals/slow-disks.md) for a while, but it counts as down, so the operator stops no other member.
      remedies:
        - text: Check the volume and its node. The member recovers automatically when the volume does.
          commands: ["kubectl describe pvc data-{pod} {-n}"]
    - reasons: [VolumeDeleting]
      kind: Problem
      meaning: PVCs that members use have been deleted. Kubernetes keeps each one until its pod terminates, and then the data is lost.
      remedies:
        - text: Do NOT restart these pods. The operator replaces them one at a time. If there is only one member, first set spec.replicas to 3.
    - reasons: [AdoptionRequired]
      kind: Problem
      meaning: Volumes of an earlier cluster with this name exist, the volumes are [copies from an earlier time](storage.md#start-from-copies-of-the-volumes), or `spec.bootstrap.adopt` does not match the volumes. The operator neither formats nor adopts data unless you request it. See [Adopt retained PVCs](storage.md#adopt-retained-pvcs).
      remedies:
        - when: copies
          text: To adopt the copies, run the command in the message of Ready. Writes that were made after the copies are lost.
        - when: delete pvc
          text: Run one of the two commands in the message, to adopt the existing data or to delete it.
        - text: Bind the earlier cluster's volumes to PVCs with their original names, and check spec.bootstrap.adopt (docs/storage.md).
          commands: ["kubectl get pvc {-n}"]
    - reasons: [CheckingAccess]
      kind: Pending
      meaning: The data is from an earlier time, and serves no client until the operator has [checked its users and certificates](backup.md#access-after-a-restore).
      remedies:
        - text: Wait. If that takes more than a few minutes, fix what the message names.
    - reasons: [AuthorityRevived]
      kind: Problem
      meaning: A CA Secret is older than the data, and has a CA that the cluster has dropped. A restored cluster serves no client until that is fixed. Any other accepts the certificates of that CA again.
      remedies:
        - text: Restore the Secrets from a later backup, or run the command in the message to replace the CAs. Clients then need new certificates.
    - reasons: [BootstrapLost]
      kind: Problem
      meaning: The first member's volume was lost during bootstrap, or the volumes to adopt are empty. The operator stops, because that member may have acknowledged writes.
      remedies:
        - text: If the cluster has never served, delete the KvCluster and its PVCs, and create it again. Otherwise restore the first member's volume.
    - reasons: [ClusterIDMismatch, StaleVolume]
      kind: Problem
      meaning: A member or a PVC holds data of another cluster or another member. The operator does not format it. See [QuorateForeignData](runbook.md#quorateforeigndata).
      remedies:
        - text: Find out which cluster the data belongs to. Delete the PVC only if you do not need the data.
          commands: ["kubectl get pvc {-n} -l app.kubernetes.io/instance={name}"]
    - reasons: [ResizeFailed]
      kind: Problem
      meaning: A PVC could not be expanded, or an expanded volume still reports its old size after a restart. Other operations continue.
      remedies:
        - text: Add storage capacity or quota, or reduce spec.storage.size. You can reduce it down to the current capacity of the PVCs.
          commands: ["kubectl describe pvc data-{pod} {-n}"]
    - reasons: [NotExpandable]
      kind: Problem
      meaning: The StorageClass does not allow volume expansion. Nothing was changed.
      remedies:
        - text: Set allowVolumeExpansion in the StorageClass, or revert spec.storage.size.
    - reasons: [ExpansionUnknown]
      kind: Problem
      meaning: The operator could not read the StorageClass, so it does not expand the PVCs.
      remedies:
        - text: Allow the operator to read StorageClasses with the chart value rbac.clusterReads.
    - reasons: [ShrinkRefused]
      kind: Problem
      meaning: "`spec.storage.size` is smaller than the PVCs, and volumes cannot shrink."
      remedies:
        - text: Set spec.storage.size to at least the size that the message names.
    - reasons: [StorageClassBlocked]
      kind: Problem
      meaning: The members cannot move to `spec.storage.storageClassName`. They keep serving from their current volumes.
      remedies:
        - when: it is the only member
          text: Set spec.replicas to 3, and set it back when the cluster is ready.
        - text: Fix the cause that the message names, or revert spec.storage.storageClassName.
          commands: ["kubectl get storageclass"]

- title: TLS
  entries:
    - reasons: [CertificatesRefused, PeerCANotShared]
      kind: Problem
      meaning: Members would reject each other with the peer certificates that the spec names, so the operator restarts none of them. The Secret has no matching `ca.crt`, or it shares no CA with the Secret in use. See [TLS](security.md#tls).
      remedies:
        - when: spec.hibernate to true
          text: Hibernate the cluster, wait until it has stopped, and wake it. Alternatively, revert spec.tls.peer.
          commands: ["kubectl quorate hibernate {name} {-n}", "kubectl quorate wake {name} {-n}"]
        - text: Put the CAs of all peer certificates into ca.crt of each peer Secret, or revert spec.tls.peer.
    - reasons: [NotInForce, CertificatesMissing]
      kind: Problem
      meaning: The spec requires TLS, but a member does not use it, or the provided certificates are expired, unreadable or issued for other names. A new cluster does not start. Existing members keep their current certificates. `quorate up` has no TLS, so it reports `NotInForce` and serves in plaintext.
      remedies:
        - text: Put valid certificates with the required names into the Secret that the message names. No restart is needed.
    - reasons: [Expiring]
      kind: Problem
      meaning: A certificate expires soon or has expired.
      remedies:
        - text: Put a new certificate into the Secret that the message names. If the operator issues it, check spec.paused and the operator's log.
    - reasons: [AuthorityReplaced]
      kind: Problem
      meaning: The client CA was lost, usually because its Secret was deleted, and the operator has created a new one. Members reject the old client certificates. This reason is reported for one day.
      remedies:
        - text: Give every application the new files from the Secret {name}-client-credentials.
    - reasons: [WaitingForIssuer]
      kind: Pending
      meaning: A certificate Secret does not exist yet. The operator issues its own certificates within seconds.
      remedies:
        - text: If this lasts more than a minute, create the Secret that the message names, or check its cert-manager Certificate.
    - reasons: [WaitingForMember]
      kind: Pending
      meaning: Some members have not loaded the new certificates yet. After client TLS is turned on or the spec names another Secret, they load them when the operator restarts them. A member that is down delays a CA rotation until it returns or is replaced.
      remedies:
        - &kubelet
          text: Wait. The kubelet delivers new files within two minutes. A member that is down must come back first.
    - reasons: [WaitingForClients]
      kind: Pending
      meaning: The client CA is being rotated, and the operator gives applications one day to load the new files.
      remedies:
        - text: Make sure that applications reload the Secret {name}-client-credentials within a day.

- title: Backup and restore
  entries:
    - reasons: [BackupPending, NoBase]
      kind: Pending
      meaning: The archive has no complete base, which is a full copy of the data, so it cannot be restored yet. The cluster serves clients. `Ready` waits for the first base at each URL, and for the CronJob that verifies the archive.
      remedies:
        - text: Wait for the upload. If it does not finish, check the state of the backup.
          commands: ["kubectl quorate backup status -k {name} {-n}"]
    - reasons: [Lagging]
      kind: Problem
      meaning: A change has waited for its upload a minute longer than `spec.backup.interval`. Clients are not affected. Members keep the changes until they need the disk space, and then the archive gets a gap.
      remedies:
        - text: Check the bucket's speed and the network to it.
          commands: ["kubectl quorate backup status -k {name} {-n}"]
    - reasons: [Denied]
      kind: Problem
      meaning: The bucket rejects the credentials. The message quotes its response.
      remedies:
        - text: Correct the credentials, or allow them to list, read, write and delete objects. Members load a changed Secret without a restart.
    - reasons: [Misconfigured]
      kind: Problem
      meaning: A Secret that `spec.backup` names is missing or invalid, or the directory of a `file://` URL cannot be used. Or a member has other settings than the cluster, or another cluster has written to the same URL. The members keep serving.
      remedies:
        - text: Correct the Secret or volume for the file that the message names, [confirm the new settings](backup.md#settings), or [settle competing timelines](backup.md#timelines). Members load a changed Secret within two minutes.
    - reasons: [VerifyFailed]
      kind: Problem
      meaning: The last scheduled trial restore has failed, or the operator may not read its CronJob. The next successful run clears this reason.
      remedies:
        - when: RBAC permissions
          text: Upgrade the operator's chart or role, so that it can manage CronJobs.
        - text: Read the log of the verification and fix the cause. Then run it again.
          commands: ["kubectl logs {-n} -l app.kubernetes.io/name=quorate-verify,app.kubernetes.io/instance={name}", "kubectl create job verify-now {-n} --from=cronjob/{name}-verify"]
    - reasons: [Restoring]
      kind: Progress
      meaning: The first pod is restoring `spec.bootstrap.restore`, and `status.restore` shows the progress. The other members are added afterward.
      remedies:
        - text: Wait for the restore to finish.
          commands: ["kubectl get kvc {name} {-n} --watch"]
    - reasons: [RestoreFailed]
      kind: Problem
      meaning: The first pod cannot restore the backup, and the message quotes its error. It keeps trying. The operator does not create an empty cluster instead.
      remedies:
        - when: was removed before
          text: Add spec.bootstrap.restore again. To start empty, delete the KvCluster and its PVC.
        - when: Check the credentials
          text: Correct the Secret that spec.bootstrap.restore.credentials names, or allow it to list and read the bucket.
        - when: is encrypted with key
          text: Add the archive's key to the Secret that spec.bootstrap.restore.encryption names. The Secret can hold several keys, one per line.
        - when: that can be restored
          text: Set spec.bootstrap.restore.at to a point that `quorate backup list` shows, or remove it to restore the end.
          commands: ["kubectl edit kvc {name} {-n}"]
        - when: No space left
          text: Raise spec.storage.size, because the restored data does not fit the volume.
          commands: ["kubectl edit kvc {name} {-n}"]
        - text: Correct spec.bootstrap.restore or its Secrets. If you are promoting a standby whose bucket is lost, see docs/standby.md.
          commands: ["kubectl edit kvc {name} {-n}"]
    - reasons: [RestoreSecretMissing]
      kind: Problem
      meaning: A Secret that `spec.bootstrap.restore` names is missing, unreadable or incomplete. The encryption Secret needs the key `keys`, and the CA Secret needs `ca.crt`.
      remedies:
        - text: Create or correct the Secret that the message names. The restore then continues automatically.
    - reasons: [Standby]
      kind: Requested
      meaning: One pod follows an archive because `spec.bootstrap.restore.follow` is true. The cluster is Ready, because it matches its spec, but not Available.
      remedies:
        - text: Promote the standby when you need to fail over.
          commands: ["kubectl quorate promote {name} {-n}"]
    - reasons: [StandbyBehind]
      kind: Problem
      meaning: A standby has data, but cannot apply new changes, or the archive has a newer timeline that it does not follow. `status.restore` shows the revision and the time of its data.
      remedies:
        - text: Fix the cause that the message names. If the bucket is lost and you must fail over, promote the standby with the data that it has.
          commands: ["kubectl quorate promote {name} {-n} --force"]

- title: Operations in progress
  entries:
    - reasons: [Bootstrapping, ScalingUp, ScalingDown, Draining, Repairing, Updating, Resizing, ChangingStorageClass, Hibernating, Deleting, Reconciling]
      kind: Progress
      meaning: The operator is applying the spec or replacing a lost member, and the message names the current step. It changes one member at a time. See [How the operator works](install.md#how-the-operator-works).
      remedies:
        - when: KvKeyspace
          text: Move or delete the keyspaces. To restore the cluster underneath them, annotate it instead.
          commands: ["kubectl annotate kvc {name} {-n} quorate.dev/replace-cluster=true"]
        - text: Wait for the operator to finish.
          commands: ["kubectl get kvc {name} {-n} --watch"]
    - reasons: [Switching]
      kind: Progress
      meaning: A [live switch from etcd](migrate.md#switch-from-a-running-etcd) is importing etcd's snapshot, making an attempt, or waiting for etcd. `status.switch` has the stage and the blockers.
      remedies:
        - text: Fix what the switch reports, or wait.
          commands: ["kubectl quorate switch status -k {name} {-n}"]
    - reasons: [SettingsPending]
      kind: Progress
      meaning: A member has not loaded the latest settings from the ConfigMap `NAME-settings` yet.
      remedies: [*kubelet]
    - reasons: [AuthPending]
      kind: Pending
      meaning: The operator is applying `spec.auth`, or has not been able to compare it with the cluster yet. Comparing many passwords takes a few seconds after a leader change.
      remedies:
        - text: Wait a few seconds. If it lasts, correct what the message names in spec.auth.

- title: Healthy states
  entries:
    - reasons: [AllReady]
      kind: Healthy
      meaning: All members are ready, and the spec is in effect. The message may end with warnings about settings that are valid but risky, such as an even number of members. `quorate operator check MANIFEST` lists all such warnings.
    - reasons: [Idle, NotStalled, Serving, QuorumPresent, Ready]
      kind: Healthy
      meaning: The condition is in its normal state.
    - reasons: [Disabled]
      kind: Healthy
      meaning: The spec does not enable TLS.
