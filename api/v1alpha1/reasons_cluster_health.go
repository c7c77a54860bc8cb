package v1alpha1

// # Available
//
// These are reasons of the Available condition of a MetaStoreCluster. It can also have the reason
// [ReasonHibernated].
const (
	// ReasonQuorumAvailable means that a majority of the voters is responding. On Ready, a quorum recovery is
	// finishing.
	ReasonQuorumAvailable = "QuorumServes"
	// ReasonNotBootstrapped means that the first member has not started serving yet.
	ReasonNotBootstrapped = "NotBootstrapped"
	// ReasonQuorumLost means that too few members are running. Bring them back, or force a new cluster or
	// restore a backup as the message of Ready describes.
	ReasonQuorumLost = "QuorumLost"
	// ReasonDataLost means that quorum is permanently lost, because too many members have lost their data.
	// Force a new cluster, or restore a backup.
	ReasonDataLost = "DataLost"
	// ReasonMembersUnreachable means that the pods are ready, but the operator cannot reach a quorum. Check
	// that it can connect to the client port.
	ReasonMembersUnreachable = "MembersUnreachable"
)

// # AllMembersReady
//
// These are reasons of the AllMembersReady condition of a MetaStoreCluster. While it is True, its reason is
// [ReasonAllMembersReady].
const (
	// ReasonMembersMissing means that fewer members than spec.replicas are ready voters.
	ReasonMembersMissing = "MembersMissing"
	// ReasonMoreMembers means that enough members are ready, but the cluster has more than spec.replicas.
	ReasonMoreMembers = "MoreMembers"
	// ReasonMembersUnknown means that the operator cannot read the membership or the alarms, because it
	// reaches no quorum.
	ReasonMembersUnknown = "MembersUnknown"
)

// # UpToDate
//
// These are reasons of the UpToDate condition of a MetaStoreCluster. It can also have the reasons
// [ReasonSpecChanged] and [ReasonSettingsDiffer].
const (
	// ReasonUpToDate means that all pods have the latest revision.
	ReasonUpToDate = "UpToDate"
	// ReasonNoPods means that the StatefulSet does not exist yet.
	ReasonNoPods = "NoPods"
	// ReasonPodsOutdated means that some pods have an outdated revision. If spec.update.strategy is OnDelete,
	// delete them one at a time.
	ReasonPodsOutdated = "PodsOutdated"
)

// # MembersSpread
//
// These are the reasons of the MembersSpread condition of a MetaStoreCluster.
const (
	// ReasonNoMajorityOnOneNode means that quorum survives the failure of any one node.
	ReasonNoMajorityOnOneNode = "NoMajorityOnOneNode"
	// ReasonMajorityOnOneNode means that one node runs a majority of the members. Add nodes and set
	// spec.requiredSpread.
	ReasonMajorityOnOneNode = "MajorityOnOneNode"
	// ReasonMembersNotScheduled means that some members have no node yet.
	ReasonMembersNotScheduled = "MembersNotScheduled"
)

// # UpgradeFinished
//
// These are the reasons of the UpgradeFinished condition of a MetaStoreCluster.
const (
	// ReasonUpgradeFinished means that the cluster uses the newest feature level that its members support.
	ReasonUpgradeFinished = "Finished"
	// ReasonRollbackPossible means that the members support a newer feature level. To finish the upgrade, set
	// spec.update.finishUpgrade to their version.
	ReasonRollbackPossible = "RollbackPossible"
	// ReasonMixedVersions means that the members run different versions.
	ReasonMixedVersions = "MixedVersions"
	// ReasonFeatureLevelUnknown means that the operator could not read the feature level.
	ReasonFeatureLevelUnknown = "FeatureLevelUnknown"
)

// # TLSReady
//
// These are the reasons of the TLSReady condition of a MetaStoreCluster.
const (
	// ReasonCertificatesValid means that the members use the desired TLS modes and have valid certificates.
	ReasonCertificatesValid = "CertificatesHold"
	// ReasonTLSModesDiffer means that the members are switching to the TLS modes in spec.tls.
	ReasonTLSModesDiffer = "ModesDiffer"
	// ReasonCertificatesMissing means that a certificate is missing or unusable. Fix the Secret or issuer
	// that the message names. While cert-manager issues a new Certificate, the cluster stalls only after 2
	// minutes, or as soon as the request fails.
	ReasonCertificatesMissing = "CertificatesMissing"
	// ReasonCertificateExpiring means that a certificate is overdue for renewal, although the condition is
	// still True. Renew it.
	ReasonCertificateExpiring = "CertificateExpiring"
	// ReasonCertificateExpired means that a certificate has expired. Renew it.
	ReasonCertificateExpired = "CertificateExpired"
)

// # StorageHealthy
//
// These are reasons of the StorageHealthy condition of a MetaStoreCluster. It can also have the reasons
// [ReasonVolumeFull] and [ReasonMembersUnknown].
const (
	// ReasonNoAlarms means that no alarm is active and no volume is full.
	ReasonNoAlarms = "NoAlarms"
	// ReasonNoSpaceAlarm means that the data has reached the quota, or the key index its memory limit, so puts are
	// rejected. See [ReasonNoSpace] and [ReasonIndexMemoryFull].
	ReasonNoSpaceAlarm = "NOSPACE"
	// ReasonCorruptAlarm means that the members' data is inconsistent, so reads and writes are rejected. See
	// [ReasonDataCorrupt].
	ReasonCorruptAlarm = "CORRUPT"
	// ReasonFileSystemResizePending means that a file system will be resized when its pod restarts.
	ReasonFileSystemResizePending = "VolumeGrowsAtRestart"
	// ReasonOfflineExpansionPending means that a volume requires offline expansion, for which members are
	// stopped one at a time.
	ReasonOfflineExpansionPending = "VolumeGrowsUnused"
	// ReasonVolumeResizeFailed means that a volume cannot be expanded. Check the message and the PVC's
	// events.
	ReasonVolumeResizeFailed = "VolumeResizeFailed"
)

// # NetworkPolicyReady
//
// These are the reasons of the NetworkPolicyReady condition of a MetaStoreCluster.
const (
	// ReasonNetworkPolicyExists means that the NetworkPolicy exists and is up to date.
	ReasonNetworkPolicyExists = "NetworkPolicyExists"
	// ReasonNetworkPolicyDiffers means that the operator is applying the NetworkPolicy.
	ReasonNetworkPolicyDiffers = "NetworkPolicyDiffers"
	// ReasonNetworkPolicyMissing means that the operator cannot create or update the NetworkPolicy. Fix the
	// cause in the message.
	ReasonNetworkPolicyMissing = "NetworkPolicyMissing"
)

// # KeyspacesReady
//
// These are the reasons of the KeyspacesReady condition of a MetaStoreCluster.
const (
	// ReasonDNSNamesReady means that the keyspace DNS names route to the ready members.
	ReasonDNSNamesReady = "NamesLeadToMembers"
	// ReasonDNSNamesDiffer means that the operator is updating the keyspace DNS names.
	ReasonDNSNamesDiffer = "NamesDiffer"
	// ReasonDNSNamesMissing means that the operator cannot publish the keyspace DNS names. Fix the cause in
	// the message.
	ReasonDNSNamesMissing = "NamesMissing"
	// ReasonVersionTooOld means that the members' version does not support keyspaces. Upgrade the cluster.
	ReasonVersionTooOld = "VersionTooOld"
	// ReasonDomainsUnusable means that a domain in spec.keyspaces.domains also contains the members' DNS
	// names. Use a domain dedicated to keyspaces.
	ReasonDomainsUnusable = "DomainsUnusable"
	// ReasonNoMembers means that no member is running.
	ReasonNoMembers = "NoMembers"
	// ReasonMembersOutdated means that some members are not configured for keyspaces until they restart.
	ReasonMembersOutdated = "MembersOutdated"
	// ReasonNoAddress means that the client Service is missing or not managed by the operator.
	ReasonNoAddress = "NoAddress"
	// ReasonCertificateLacksNames means that the members' server certificate does not cover the keyspace DNS
	// names. Reissue it with the names in the message.
	ReasonCertificateLacksNames = "CertificateLacksNames"
)

// # AuthReady
//
// These are reasons of the AuthReady condition of a MetaStoreCluster. Without quorum, its reason is
// [ReasonMembersUnreachable].
const (
	// ReasonAuthEnabled means that authentication is enabled and the root password matches the Secret.
	ReasonAuthEnabled = "UsersChecked"
	// ReasonAuthDiffers means that the operator is enabling or disabling authentication.
	ReasonAuthDiffers = "AuthDiffers"
	// ReasonPasswordDiffers means that the operator is changing the root password to match the Secret.
	ReasonPasswordDiffers = "PasswordDiffers"
	// ReasonCredentialsMissing means that the root password is not available. Check the Secret in
	// spec.auth.rootCredentialsSecretRef.
	ReasonCredentialsMissing = "CredentialsMissing"
	// ReasonCredentialsRefused means that the members reject the operator's credentials. Put the current root
	// password into the Secret in spec.auth.rootCredentialsSecretRef.
	ReasonCredentialsRefused = "CredentialsRefused"
)

// # ConfigValid
//
// These are the reasons of the ConfigValid condition of a MetaStoreCluster.
const (
	// ReasonConfigValid means that the spec is valid.
	ReasonConfigValid = "Valid"
	// ReasonQuotaLowered means that the spec is valid, but the effective quota is lower than it requests. The
	// volume is too small: increase spec.storage.size.
	ReasonQuotaLowered = "QuotaLowered"
	// ReasonVolumeSizeKept means that the spec is valid, but the volumes are larger than spec.storage.size. Set
	// spec.storage.allowShrink to replace them.
	ReasonVolumeSizeKept = "VolumeSizeKept"
	// ReasonConfigInvalid means that the spec cannot be satisfied. Correct the field that the message names.
	ReasonConfigInvalid = "ConfigInvalid"
	// ReasonServerConfigRejected means that the operator or the server rejects spec.server.config. Members keep
	// their previous settings, and the rest of the spec still applies. Correct the key that the message names.
	ReasonServerConfigRejected = "ServerConfigRejected"
)

// # ExternalAccessSecured
//
// These are reasons of the ExternalAccessSecured condition of a MetaStoreCluster.
const (
	// ReasonClientsAuthenticated means that clients need TLS and a password.
	ReasonClientsAuthenticated = "ClientsAuthenticated"
	// ReasonClientCertificatesRequired means that clients need TLS and a certificate.
	ReasonClientCertificatesRequired = "ClientCertificatesRequired"
	// ReasonExposureDeferred means that the Service keeps the type ClusterIP until client TLS and authentication
	// are in effect. If this lasts, see the conditions TLSReady, AuthReady and UpToDate.
	ReasonExposureDeferred = "ExposureDeferred"
	// ReasonClientsNotAuthenticated means that anyone who reaches the Service can read and modify all data. Require
	// client TLS, and client certificates or spec.auth.
	ReasonClientsNotAuthenticated = "ClientsNotAuthenticated"
	// ReasonPlaintextAllowed means that passwords and data may cross the network unencrypted. Set
	// spec.tls.client.mode to Required.
	ReasonPlaintextAllowed = "PlaintextAllowed"
)
