using Cairn.Maps.Stats;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Safety;

namespace Cairn.Monitor.State.SlowDisks;

/// <summary>The input to one evaluation of the disks.</summary>
/// <param name="Reports">The reports of the OSDs that have reported on time.</param>
/// <param name="Observe">Returns the state of the PGs. It is called only if a decision depends on them.</param>
/// <param name="NowMs">The current cluster time.</param>
public sealed record SlowDiskInput(
    MonitorState State,
    IReadOnlyList<OsdStat> Reports,
    Func<ClusterObservation> Observe,
    LivenessOptions Options,
    long NowMs
);
