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

/// <summary>Everything that is printed as JSON. Names as in Ceph's output: snake_case.</summary>
[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.SnakeCaseLower, WriteIndented = false)]
[JsonSerializable(typeof(AuthView))]
[JsonSerializable(typeof(CrashView))]
[JsonSerializable(typeof(IReadOnlyList<CrashView>))]
[JsonSerializable(typeof(CrushCompareView))]
[JsonSerializable(typeof(BalancePlanView))]
[JsonSerializable(typeof(BalancerView))]
[JsonSerializable(typeof(BenchReport))]
[JsonSerializable(typeof(CapsView))]
[JsonSerializable(typeof(ChangeView))]
[JsonSerializable(typeof(DevCluster))]
[JsonSerializable(typeof(DevView))]
[JsonSerializable(typeof(DfView))]
[JsonSerializable(typeof(DrainView))]
[JsonSerializable(typeof(RetiredView))]
[JsonSerializable(typeof(IReadOnlyList<HostRow>))]
[JsonSerializable(typeof(IReadOnlyList<DiskRow>))]
[JsonSerializable(typeof(ErrorView))]
[JsonSerializable(typeof(EventView))]
[JsonSerializable(typeof(GivenUpView))]
[JsonSerializable(typeof(HealthView))]
[JsonSerializable(typeof(InconsistentView))]
[JsonSerializable(typeof(IReadOnlyDictionary<string, string>))]
[JsonSerializable(typeof(IReadOnlyList<CapsView>))]
[JsonSerializable(typeof(IReadOnlyList<ConfigView>))]
[JsonSerializable(typeof(IReadOnlyList<CrushTreeRow>))]
[JsonSerializable(typeof(IReadOnlyList<ObjectView>))]
[JsonSerializable(typeof(IReadOnlyList<OptionInForceView>))]
[JsonSerializable(typeof(IReadOnlyList<OptionView>))]
[JsonSerializable(typeof(IReadOnlyList<OsdTreeRow>))]
[JsonSerializable(typeof(IReadOnlyList<PgRow>))]
[JsonSerializable(typeof(IReadOnlyList<string>))]
[JsonSerializable(typeof(IReadOnlyList<WeightSetView>))]
[JsonSerializable(typeof(IReadOnlyList<PoolView>))]
[JsonSerializable(typeof(IReadOnlyList<AutoscaleView>))]
[JsonSerializable(typeof(MonView))]
[JsonSerializable(typeof(NewOsdView))]
[JsonSerializable(typeof(ObjectMapView))]
[JsonSerializable(typeof(ObjectView))]
[JsonSerializable(typeof(OsdDfView))]
[JsonSerializable(typeof(OsdDumpView))]
[JsonSerializable(typeof(OsdOpsView))]
[JsonSerializable(typeof(PastOpsView))]
[JsonSerializable(typeof(TopView))]
[JsonSerializable(typeof(BundleView))]
[JsonSerializable(typeof(OsdPerfView))]
[JsonSerializable(typeof(OsdStatView))]
[JsonSerializable(typeof(PgMapView))]
[JsonSerializable(typeof(PgSummaryView))]
[JsonSerializable(typeof(RecordView))]
[JsonSerializable(typeof(RemovedView))]
[JsonSerializable(typeof(SafetyView))]
[JsonSerializable(typeof(ScrubView))]
[JsonSerializable(typeof(StatusView))]
[JsonSerializable(typeof(VersionsView))]
[JsonSerializable(typeof(AttachedView))]
[JsonSerializable(typeof(IReadOnlyList<AttachedView>))]
[JsonSerializable(typeof(VolumeView))]
[JsonSerializable(typeof(VolumeChangeView))]
[JsonSerializable(typeof(IReadOnlyList<VolumeView>))]
[JsonSerializable(typeof(IReadOnlyList<TrashView>))]
[JsonSerializable(typeof(IReadOnlyList<SnapshotView>))]
[JsonSerializable(typeof(IReadOnlyList<ChangeExtentView>))]
[JsonSerializable(typeof(RestoredView))]
[JsonSerializable(typeof(ScheduleView))]
[JsonSerializable(typeof(TokenView))]
[JsonSerializable(typeof(TransferView))]
[JsonSerializable(typeof(WaitView))]
internal sealed partial class CliJson : JsonSerializerContext;
