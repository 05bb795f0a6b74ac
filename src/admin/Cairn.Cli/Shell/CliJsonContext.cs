using System.Text.Json;
using System.Text.Json.Serialization;
using Cairn.Admin.Auth;
using Cairn.Admin.Config;
using Cairn.Admin.Crush;
using Cairn.Admin.Encryption;
using Cairn.Admin.Hosts;
using Cairn.Admin.Losses;
using Cairn.Admin.Monitors;
using Cairn.Admin.Operations;
using Cairn.Admin.Osds;
using Cairn.Admin.Pgs;
using Cairn.Admin.Pools;
using Cairn.Admin.S3;
using Cairn.Admin.Status;
using Cairn.Admin.Support;
using Cairn.Admin.Web;
using Cairn.Backups;
using Cairn.Backups.Buckets;
using Cairn.Backups.Locking;
using Cairn.Backups.Recovery;
using Cairn.Bench;
using Cairn.Cli.Commands;
using Cairn.Cli.Volumes;
using Cairn.Dev;
using Cairn.Transfer;

namespace Cairn.Cli.Shell;

/// <summary>
/// The types that are printed as JSON, including the elements of lists. Property names use snake_case, as in Ceph.
/// </summary>
[JsonSourceGenerationOptions(
    PropertyNamingPolicy = JsonKnownNamingPolicy.SnakeCaseLower,
    GenerationMode = JsonSourceGenerationMode.Metadata
)]
[JsonSerializable(typeof(BackupTarget))]
[JsonSerializable(typeof(BalanceResult))]
[JsonSerializable(typeof(BalancerStatus))]
[JsonSerializable(typeof(BenchReport))]
[JsonSerializable(typeof(IReadOnlyList<S3BucketLoss>))]
[JsonSerializable(typeof(CertificateFiles))]
[JsonSerializable(typeof(ClusterHealth))]
[JsonSerializable(typeof(ClusterLoad))]
[JsonSerializable(typeof(ClusterStatus))]
[JsonSerializable(typeof(ClusterVersions))]
[JsonSerializable(typeof(CommandOutcome))]
[JsonSerializable(typeof(CrushCompareView))]
[JsonSerializable(typeof(DevClusterStatus))]
[JsonSerializable(typeof(EncryptionStatus))]
[JsonSerializable(typeof(ErrorView))]
[JsonSerializable(typeof(EventInfo))]
[JsonSerializable(typeof(HistoricOps))]
[JsonSerializable(typeof(InconsistentPg))]
[JsonSerializable(typeof(IssuedCertificate))]
[JsonSerializable(typeof(JoinToken))]
[JsonSerializable(typeof(JoinResult))]
[JsonSerializable(typeof(IReadOnlyList<HostToken>))]
[JsonSerializable(typeof(JsonElement))]
[JsonSerializable(typeof(LockView))]
[JsonSerializable(typeof(LogRecord))]
[JsonSerializable(typeof(LossReport))]
[JsonSerializable(typeof(MarkUnfoundLostView))]
[JsonSerializable(typeof(MessageView))]
[JsonSerializable(typeof(NewOsd))]
[JsonSerializable(typeof(NotificationView))]
[JsonSerializable(typeof(ObjectPlacement))]
[JsonSerializable(typeof(OsdLatencyReport))]
[JsonSerializable(typeof(OsdMapInfo))]
[JsonSerializable(typeof(OsdOps))]
[JsonSerializable(typeof(OsdStatView))]
[JsonSerializable(typeof(OsdUsageReport))]
[JsonSerializable(typeof(PgPlacement))]
[JsonSerializable(typeof(PgSummaryView))]
[JsonSerializable(typeof(QuorumStatus))]
[JsonSerializable(typeof(RemoveResultView))]
[JsonSerializable(typeof(RestoreResultView))]
[JsonSerializable(typeof(S3Credentials))]
[JsonSerializable(typeof(S3GarbageResult))]
[JsonSerializable(typeof(IReadOnlyList<S3GarbageStatus>))]
[JsonSerializable(typeof(S3Quota))]
[JsonSerializable(typeof(S3Setup))]
[JsonSerializable(typeof(S3Settings))]
[JsonSerializable(typeof(S3BucketDetails))]
[JsonSerializable(typeof(S3DeletionResult))]
[JsonSerializable(typeof(S3RemovedDocument))]
[JsonSerializable(typeof(S3TransferResult))]
[JsonSerializable(typeof(S3VersionPage))]
[JsonSerializable(typeof(SafetyCheck))]
[JsonSerializable(typeof(ScrubResult))]
[JsonSerializable(typeof(SnapshotScheduleView))]
[JsonSerializable(typeof(RetentionView))]
[JsonSerializable(typeof(IReadOnlyList<VolumeChangeView>))]
[JsonSerializable(typeof(SpaceUsage))]
[JsonSerializable(typeof(SupportBundle))]
[JsonSerializable(typeof(TransferView))]
[JsonSerializable(typeof(VolumeChangeView))]
[JsonSerializable(typeof(VolumeStatusView))]
[JsonSerializable(typeof(VolumeTransferView))]
[JsonSerializable(typeof(WebSetup))]
[JsonSerializable(typeof(WaitResultView))]
[JsonSerializable(typeof(IReadOnlyList<AttachedVolumeView>))]
[JsonSerializable(typeof(IReadOnlyList<AutoscalePlan>))]
[JsonSerializable(typeof(IReadOnlyList<BackupInfo>))]
[JsonSerializable(typeof(IReadOnlyList<BackupPolicy>))]
[JsonSerializable(typeof(IReadOnlyList<BackupResult>))]
[JsonSerializable(typeof(IReadOnlyList<BackupStatus>))]
[JsonSerializable(typeof(IReadOnlyList<RecoveryStep>))]
[JsonSerializable(typeof(RewindResult))]
[JsonSerializable(typeof(IReadOnlyList<BackupTarget>))]
[JsonSerializable(typeof(IReadOnlyList<BackupVerification>))]
[JsonSerializable(typeof(BackupAdoption))]
[JsonSerializable(typeof(IReadOnlyList<CapabilityChange>))]
[JsonSerializable(typeof(IReadOnlyList<CentralOption>))]
[JsonSerializable(typeof(IReadOnlyList<ClientInfo>))]
[JsonSerializable(typeof(IReadOnlyList<CrashInfo>))]
[JsonSerializable(typeof(IReadOnlyList<CrushTreeRow>))]
[JsonSerializable(typeof(IReadOnlyList<DiffExtentView>))]
[JsonSerializable(typeof(IReadOnlyList<DiskInfo>))]
[JsonSerializable(typeof(IReadOnlyList<EffectiveOption>))]
[JsonSerializable(typeof(IReadOnlyList<HostInfo>))]
[JsonSerializable(typeof(IReadOnlyList<LockView>))]
[JsonSerializable(typeof(IReadOnlyList<LostSecret>))]
[JsonSerializable(typeof(IReadOnlyList<OperationInfo>))]
[JsonSerializable(typeof(IReadOnlyList<OptionDescription>))]
[JsonSerializable(typeof(IReadOnlyList<OsdTreeRow>))]
[JsonSerializable(typeof(IReadOnlyList<PgReport>))]
[JsonSerializable(typeof(IReadOnlyList<PoolInfo>))]
[JsonSerializable(typeof(IReadOnlyList<S3BucketInfo>))]
[JsonSerializable(typeof(S3BucketCompression))]
[JsonSerializable(typeof(IReadOnlyList<S3AccessKey>))]
[JsonSerializable(typeof(IReadOnlyList<S3Identity>))]
[JsonSerializable(typeof(S3Review))]
[JsonSerializable(typeof(S3RightsChange))]
[JsonSerializable(typeof(IReadOnlyList<S3Endpoint>))]
[JsonSerializable(typeof(IReadOnlyList<S3EventBacklog>))]
[JsonSerializable(typeof(IReadOnlyList<S3UploadInfo>))]
[JsonSerializable(typeof(BucketCopyResult))]
[JsonSerializable(typeof(IReadOnlyList<S3User>))]
[JsonSerializable(typeof(IReadOnlyList<S3UserUsage>))]
[JsonSerializable(typeof(IReadOnlyList<ServiceInfo>))]
[JsonSerializable(typeof(IReadOnlyList<SnapshotView>))]
[JsonSerializable(typeof(IReadOnlyList<StoredFile>))]
[JsonSerializable(typeof(IReadOnlyList<TrashEntryView>))]
[JsonSerializable(typeof(IReadOnlyList<VolumeView>))]
[JsonSerializable(typeof(IReadOnlyList<WatcherView>))]
[JsonSerializable(typeof(IReadOnlyList<WeightSetInfo>))]
[JsonSerializable(typeof(IReadOnlyList<string>))]
[JsonSerializable(typeof(IReadOnlyDictionary<string, string>))]
internal sealed partial class CliJsonContext : JsonSerializerContext;
