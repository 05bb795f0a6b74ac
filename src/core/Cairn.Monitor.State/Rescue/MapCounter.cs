using System.Collections.Immutable;
using Cairn.Maps;

namespace Cairn.Monitor.State.Rescue;

/// <summary>
/// A number in the map that never decreases, and from which the monitors continue to count after a recovery. A forger
/// who lowers it makes them reuse its values, and one who raises it to its maximum leaves them none.
/// </summary>
/// <param name="Unit">What is counted, in the plural.</param>
/// <param name="MaxLead">How far an honest map can plausibly be ahead of another source.</param>
internal sealed record MapCounter(string Unit, Func<OsdMap, Int128> Read, long MaxLead)
{
    public static readonly ImmutableArray<MapCounter> All =
    [
        // The generations that revocations need are epochs too.
        new("epochs", static map => map.Epoch.Value, MaxLead: 1_000_000),
        new("pool IDs", static map => map.MaxPoolId, MaxLead: 1_000_000),
        new("monitor map versions", static map => map.Monitors.Version, MaxLead: 1_000_000),
        // Each earlier recovery has skipped a million snapshot IDs.
        new("snapshot IDs", static map => map.NewestSnapshot, MaxLead: 1_000_000_000),
    ];

    /// <summary>Describes the value in the offered map if it cannot have followed from the known one, or returns null.</summary>
    public string? DescribeImplausibleValue(OsdMap known, OsdMap offered)
    {
        Int128 lead = Read(offered) - Read(known);
        if (lead > MaxLead)
        {
            return $"is {lead} {Unit} ahead";
        }

        if (lead < 0 && offered.Epoch >= known.Epoch)
        {
            return $"is {-lead} {Unit} behind";
        }

        return null;
    }
}
