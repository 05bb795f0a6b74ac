using System.Text.Json.Serialization;
using Cairn.Cli.Auth;
using Cairn.Cli.Balancing;
using Cairn.Cli.Bench;
using Cairn.Cli.Config;
using Cairn.Cli.Crashes;
using Cairn.Cli.Crush;
using Cairn.Cli.Dev;
using Cairn.Cli.Hosts;
using Cairn.Cli.Log;
using Cairn.Cli.Objects;
using Cairn.Cli.Osds;
using Cairn.Cli.Osds.Crush;
using Cairn.Cli.Pgs;
using Cairn.Cli.Pools;
using Cairn.Cli.Scrub;
using Cairn.Cli.Status;
using Cairn.Cli.Support;
using Cairn.Cli.Top;
using Cairn.Cli.Volumes;
using Cairn.Cli.Volumes.Snapshots;
using Cairn.Cli.Waiting;
using Cairn.Cli.Watch;

namespace Cairn.Cli.Shell;

/// <summary>The types that are printed as JSON. Property names use snake_case, as in Ceph's output.</summary>
[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.SnakeCaseLower, WriteIndented = false)]
[JsonSerializable(typeof(AuthView))]
[JsonSerializable(typeof(CrashView))]
[JsonSerializable(typeof(IReadOnlyList<CrashView>))]
[JsonSerializable(typeof(CrushCompareView))]
[JsonSerializable(typeof(BalancePlanView))]
[JsonSerializable(typeof(BalancerView))]
[JsonSerializable(typeof(BenchReport))]
[JsonSerializable(typeof(CapsView))]
[JsonSerializable(typeof(CommandResultView))]
[JsonSerializable(typeof(DevCluster))]
[JsonSerializable(typeof(DevClusterView))]
[JsonSerializable(typeof(DfView))]
[JsonSerializable(typeof(DrainView))]
[JsonSerializable(typeof(RetireResultView))]
[JsonSerializable(typeof(IReadOnlyList<HostRow>))]
[JsonSerializable(typeof(IReadOnlyList<DiskRow>))]
[JsonSerializable(typeof(ErrorView))]
[JsonSerializable(typeof(EventView))]
[JsonSerializable(typeof(MarkUnfoundLostView))]
[JsonSerializable(typeof(HealthView))]
[JsonSerializable(typeof(InconsistentPgView))]
[JsonSerializable(typeof(IReadOnlyDictionary<string, string>))]
[JsonSerializable(typeof(IReadOnlyList<CapsView>))]
[JsonSerializable(typeof(IReadOnlyList<ConfigView>))]
[JsonSerializable(typeof(IReadOnlyList<CrushTreeRow>))]
[JsonSerializable(typeof(IReadOnlyList<ObjectView>))]
[JsonSerializable(typeof(IReadOnlyList<EffectiveOptionView>))]
[JsonSerializable(typeof(IReadOnlyList<OptionView>))]
[JsonSerializable(typeof(IReadOnlyList<OsdTreeRow>))]
[JsonSerializable(typeof(IReadOnlyList<PgRow>))]
[JsonSerializable(typeof(IReadOnlyList<string>))]
[JsonSerializable(typeof(IReadOnlyList<WeightSetView>))]
[JsonSerializable(typeof(IReadOnlyList<PoolView>))]
[JsonSerializable(typeof(IReadOnlyList<AutoscaleView>))]
[JsonSerializable(typeof(MonStatView))]
[JsonSerializable(typeof(NewOsdView))]
[JsonSerializable(typeof(ObjectMapView))]
[JsonSerializable(typeof(ObjectView))]
[JsonSerializable(typeof(OsdDfView))]
[JsonSerializable(typeof(OsdDumpView))]
[JsonSerializable(typeof(OsdOpsView))]
[JsonSerializable(typeof(HistoricOpsView))]
[JsonSerializable(typeof(TopView))]
[JsonSerializable(typeof(SupportBundleView))]
[JsonSerializable(typeof(OsdPerfView))]
[JsonSerializable(typeof(OsdStatView))]
[JsonSerializable(typeof(PgMapView))]
[JsonSerializable(typeof(PgSummaryView))]
[JsonSerializable(typeof(LogRecordView))]
[JsonSerializable(typeof(RemoveResultView))]
[JsonSerializable(typeof(SafetyView))]
[JsonSerializable(typeof(ScrubView))]
[JsonSerializable(typeof(StatusView))]
[JsonSerializable(typeof(VersionsView))]
[JsonSerializable(typeof(AttachedVolumeView))]
[JsonSerializable(typeof(IReadOnlyList<AttachedVolumeView>))]
[JsonSerializable(typeof(VolumeView))]
[JsonSerializable(typeof(VolumeChangeView))]
[JsonSerializable(typeof(VolumeStatusView))]
[JsonSerializable(typeof(VolumeTransferView))]
[JsonSerializable(typeof(MessageView))]
[JsonSerializable(typeof(IReadOnlyList<VolumeView>))]
[JsonSerializable(typeof(IReadOnlyList<TrashEntryView>))]
[JsonSerializable(typeof(IReadOnlyList<SnapshotView>))]
[JsonSerializable(typeof(IReadOnlyList<DiffExtentView>))]
[JsonSerializable(typeof(RestoreResultView))]
[JsonSerializable(typeof(SnapshotScheduleView))]
[JsonSerializable(typeof(IssueView))]
[JsonSerializable(typeof(TokenView))]
[JsonSerializable(typeof(TransferView))]
[JsonSerializable(typeof(WaitResultView))]
internal sealed partial class CliJsonContext : JsonSerializerContext;
