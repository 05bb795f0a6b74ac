using Cairn.Maps;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.SlowDisks;

/// <summary>The result of one evaluation of the disks.</summary>
/// <param name="Changes">The changes to propose.</param>
/// <param name="Descriptions">For each OSD that is marked as slow: its latency, and what the cluster will do next.</param>
public sealed record SlowDiskPlan(IReadOnlyList<Change> Changes, IReadOnlyDictionary<OsdId, string> Descriptions);
