# Alerts for a Chainfire cluster scraped as job "chainfire". docs/operations/alerts.md says what to do
# about each. Their tests are in alerts_test.yml:
# promtool test rules alerts_test.yml
groups:
  - name: chainfire
    rules:
      - alert: ChainfireQuorumLost
        expr: sum by (job) (up{job="chainfire"}) < floor(count by (job) (up{job="chainfire"}) / 2) + 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: No majority of the nodes answers.
          action: Nothing can be written or read linearizably. Start the nodes that are down.
          runbook: docs/operations/alerts.md#chainfirequorumlost

      - alert: ChainfireNoLeader
        expr: chainfire_raft_has_leader == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} knows no leader."
          action: If every node says so, a majority is down or cannot be reached; if one, look at its peer connections.
          runbook: docs/operations/alerts.md#chainfirenoleader

      - alert: ChainfireUntrusted
        expr: max by (job, instance, reason) (chainfire_untrusted) == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has an untrusted state ({{ $labels.reason }})."
          action: It serves nothing until it has repaired itself from a healthy peer. If it stays so, see docs/operations/repair.md.
          runbook: docs/operations/alerts.md#chainfireuntrusted

      - alert: ChainfireStatesDiffer
        expr: chainfire_states_differ == 1
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} found that members' states differ, and no majority agrees."
          action: None is replaced. See "Members whose states differ" in docs/operations/repair.md.
          runbook: docs/operations/alerts.md#chainfirestatesdiffer

      - alert: ChainfireHeals
        expr: increase(chainfire_heals_total[6h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} replaced a state that was not to be trusted ({{ $labels.outcome }})."
          action: Look at the disk and the memory of that machine; a second time soon speaks of a broken one.
          runbook: docs/operations/alerts.md#chainfireheals

      - alert: ChainfireMemberDown
        expr: up{job="chainfire"} == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          action: The cluster goes on while a majority is there. Look at the node's log; its last line says what to do.
          runbook: docs/operations/alerts.md#chainfirememberdown

      - alert: ChainfireLeaderChanges
        expr: increase(chainfire_raft_leader_changes_total[15m]) > 4
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} saw {{ $value | humanize }} changes of leader in 15 minutes."
          action: Look for a slow disk, a busy machine or a lossy network; every change costs an election.
          runbook: docs/operations/alerts.md#chainfireleaderchanges

      - alert: ChainfireSlowLogCommit
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(chainfire_log_commit_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} takes {{ $value | humanizeDuration }} to sync its log."
          action: Writes wait for this. Look at what else uses the disk.
          runbook: docs/operations/alerts.md#chainfireslowlogcommit

      - alert: ChainfireSlowStateCommit
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(chainfire_state_commit_seconds_bucket[5m]))) > 2
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} takes {{ $value | humanizeDuration }} to commit its state."
          action: Applied writes wait in memory meanwhile. Look at what else uses the disk.
          runbook: docs/operations/alerts.md#chainfireslowstatecommit

      - alert: ChainfireSlowPeer
        expr: histogram_quantile(0.99, sum by (instance, peer, le) (rate(chainfire_peer_round_trip_seconds_bucket[5m]))) > 0.75
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} waits {{ $value | humanizeDuration }} for node {{ $labels.peer }}."
          action: Look at the network between them, and at the load of the slower one.
          runbook: docs/operations/alerts.md#chainfireslowpeer

      - alert: ChainfirePeerTooFar
        expr: chainfire_peer_distance_seconds > on (instance) group_left () (chainfire_round_trip_max_seconds * 2 / 3)
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The round trip from {{ $labels.instance }} to node {{ $labels.peer }} is {{ $value | humanizeDuration }}, near the longest allowed for."
          action: Beyond it nothing is read and elections begin. Set raft.round_trip_max_ms higher on every node, or mend the network.
          runbook: docs/operations/alerts.md#chainfirepeertoofar

      - alert: ChainfireApplyLag
        expr: chainfire_raft_apply_lag_entries > 1000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} committed entries behind."
          action: Its reads wait. Look at chainfire_state_commit_seconds and at its disk.
          runbook: docs/operations/alerts.md#chainfireapplylag

      - alert: ChainfireProposalsFail
        expr: rate(chainfire_raft_proposals_failed_total[5m]) > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Writes proposed by {{ $labels.instance }} end without an answer."
          action: Their clients see "outcome unknown". Look for elections and for a full disk.
          runbook: docs/operations/alerts.md#chainfireproposalsfail

      - alert: ChainfireFollowerUnheard
        expr: max by (job, peer) (chainfire_raft_follower_unheard_seconds) > 30
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The leader has not heard member {{ $labels.peer }} for {{ $value | humanizeDuration }}."
          action: See whether it runs and can be reached on its peer address. Until it is back the cluster bears one failure less.
          runbook: docs/operations/alerts.md#chainfirefollowerunheard

      - alert: ChainfireFollowerLags
        expr: max by (job, peer) (chainfire_raft_follower_lag_entries) > 2000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Member {{ $labels.peer }} lacks {{ $value | humanize }} entries of the leader's log."
          action: Look at its disk (chainfire_log_commit_seconds) and at the network between the two.
          runbook: docs/operations/alerts.md#chainfirefollowerlags

      - alert: ChainfireFollowerLostEntries
        expr: max by (job, peer) (increase(chainfire_raft_follower_lost_entries_total[1h])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Member {{ $labels.peer }} held less of the log than it had acknowledged."
          action: It was given it again. Check its disk, and whether its directory was put back; see docs/faults.md.
          runbook: docs/operations/alerts.md#chainfirefollowerlostentries

      - alert: ChainfireOverloaded
        expr: sum by (instance) (rate(chainfire_requests_total{result="overloaded"}[5m])) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $value | humanize }} requests a second."
          action: Spread the clients over the nodes, or raise limits.node_requests_max if memory allows.
          runbook: docs/operations/alerts.md#chainfireoverloaded

      - alert: ChainfireConnectionsRefused
        expr: sum by (instance, listener, reason) (rate(chainfire_refused_connections_total[5m])) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refuses connections to its {{ $labels.listener }} listener: {{ $labels.reason }}."
          action: Something that is no client of this cluster keeps connecting, or a cap is too low.
          runbook: docs/operations/alerts.md#chainfireconnectionsrefused

      - alert: ChainfireActorRestarts
        expr: increase(chainfire_actor_restarts_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "The {{ $labels.actor }} actor of {{ $labels.instance }} failed and was started again."
          action: This is a fault of Chainfire. Keep the node's log and report it.
          runbook: docs/operations/alerts.md#chainfireactorrestarts

      - alert: ChainfireDatabaseNearlyFull
        expr: chainfire_database_used_bytes / chainfire_database_limit_bytes > 0.8
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The {{ $labels.environment }} database of {{ $labels.instance }} is at {{ $value | humanizePercentage }} of its limit."
          action: At the limit the node stops. Delete keys, compact, or raise storage.state_map_bytes and restart the nodes one by one.
          runbook: docs/operations/alerts.md#chainfiredatabasenearlyfull

      - alert: ChainfireSpaceNearlyFull
        expr: chainfire_space_used_bytes / chainfire_space_limit_bytes > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its space."
          action: At the limit the cluster refuses writes that add. Delete keys and compact, raise storage.quota_bytes on every member, or give the disk more room.
          runbook: docs/operations/alerts.md#chainfirespacenearlyfull

      - alert: ChainfireNoSpace
        expr: chainfire_no_space == 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is full; the cluster refuses writes that add."
          action: Delete keys and compact ("chainfire compact REVISION"); or raise storage.quota_bytes on every member, or give the disk more room. It lifts by itself.
          runbook: docs/operations/alerts.md#chainfirenospace

      - alert: ChainfireBackupOld
        expr: time() - chainfire_backup_last_seconds > 2 * chainfire_backup_interval_seconds and chainfire_backup_interval_seconds > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has taken no backup for {{ $value | humanizeDuration }}."
          action: Its log says why. Look at the disk that backups go to, and at the command that copies them.
          runbook: docs/operations/alerts.md#chainfirebackupold

      - alert: ChainfireBackupsFail
        expr: increase(chainfire_backups_failed_total[1h]) > 2 or min_over_time(chainfire_backup_failing[5m]) == 1
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot take its backups, or hand them on."
          action: Its log says why. Look at the disk that backups go to, and at the command that copies them.
          runbook: docs/operations/alerts.md#chainfirebackupsfail

      # By job, so that a change of leader does not restart the wait.
      - alert: ChainfireArchiveBehind
        expr: max by (job) (chainfire_archive_lag_seconds) >= 30 or max by (job) (chainfire_archive_failing) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The archive is behind, or requests to it fail.
          action: Run "chainfire doctor" for the cause. Check the bucket and the credentials of every member.
          runbook: docs/operations/alerts.md#chainfirearchivebehind

      - alert: ChainfireArchiveGap
        expr: increase(chainfire_archive_gaps_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: The archive has a new gap, in which no point can be restored.
          action: Run "chainfire snapshot list URL" to see the gap. The log of {{ $labels.instance }} gives the cause.
          runbook: docs/operations/alerts.md#chainfirearchivegap

      - alert: ChainfireDamageFound
        expr: increase(chainfire_damage_found_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} met a damaged {{ $labels.kind }} on its disk."
          action: The node replaces it from its peers; its log names the file and the record. Check the disk and the memory of the machine, and replace them when it comes again.
          runbook: docs/operations/alerts.md#chainfiredamagefound

      - alert: ChainfireCertificateExpires
        expr: chainfire_tls_certificate_not_after_seconds - time() < 7 * 86400
        labels:
          severity: warning
        annotations:
          summary: "The certificate of the {{ $labels.listener }} listener of {{ $labels.instance }} expires within a week."
          action: Write a new certificate and key over the files; the node reads them without a restart. If it did already, its log says why they cannot be used.
          runbook: docs/operations/alerts.md#chainfirecertificateexpires

      - alert: ChainfireAccessKeyExpires
        expr: max by (job) (chainfire_access_key_ends_seconds) - time() < 7 * 86400 and max by (job) (chainfire_access_key_ends_seconds) > 0
        labels:
          severity: warning
        annotations:
          summary: An access key ends within a week.
          action: "'chainfire key list' shows which one; make the next one with 'chainfire key rotate USER'."
          runbook: docs/operations/alerts.md#chainfireaccesskeyexpires

      - alert: ChainfireRequestsRefused
        expr: sum by (instance, reason) (rate(chainfire_auth_refusals_total[5m])) > 0.2
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps refusing requests: {{ $labels.reason }}."
          action: The audit log says who asks and for what. A clock that is wrong, a key that was removed, a missing role, or somebody who tries.
          runbook: docs/operations/alerts.md#chainfirerequestsrefused

      - alert: ChainfireAuditLost
        expr: increase(chainfire_audit_lost_total[15m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} lost {{ $value | humanize }} lines of its audit log."
          action: Its disk refuses them or is too slow. See the node's log, and make room or set audit.file to another disk.
          runbook: docs/operations/alerts.md#chainfireauditlost

      - alert: ChainfireNoAuthentication
        expr: chainfire_insecure_no_auth == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} serves whoever connects."
          action: It was started with --insecure-no-auth, which is for trying things out. Start it with a cluster key.
          runbook: docs/operations/alerts.md#chainfirenoauthentication
