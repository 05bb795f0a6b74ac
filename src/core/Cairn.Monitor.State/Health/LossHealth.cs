using Cairn.Maps.Losses;
using Cairn.Maps.Stats;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports the losses that have been accepted, until they are acknowledged.</summary>
internal static class LossHealth
{
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        LossRecord[] losses = [.. input.Map.Losses.Unacknowledged];
        if (losses.Length == 0)
        {
            return;
        }

        Finding[] findings = [.. losses.Select(loss => Describe(input, loss))];
        int pgs = losses.DistinctBy(static loss => loss.Pg).Count();
        checks.Add(
            "DATA_LOST",
            HealthSeverity.HealthErr,
            $"data was lost in {pgs} pg(s)",
            (ulong)losses.Length,
            [.. findings.Select(static finding => finding.Detail)],
            sinceUnixMs: losses[0].UnixMs,
            findings
        );
    }

    private static Finding Describe(HealthInput input, LossRecord loss)
    {
        string what = loss.Kind switch
        {
            LossKind.AllObjects => "all of its objects",
            LossKind.RecentWrites => "its latest writes",
            LossKind.DeletedObjects => DescribeObjects(loss),
            _ => $"the latest writes to {DescribeObjects(loss)}",
        };

        // A pool can be missing from a recovered map without having been removed.
        string pool = input.Map.Pools.GetValueOrDefault(loss.Pg.Pool)?.Name ?? $"{loss.Pg.Pool}";
        return new Finding(HealthSubjectKind.Pg, $"{loss.Pg}", $"pg {loss.Pg} of pool '{pool}' lost {what}");
    }

    private static string DescribeObjects(LossRecord loss)
    {
        string count = loss.HasUnlistedObjects ? $"more than {loss.Objects.Length}" : $"{loss.Objects.Length}";
        return $"{count} object(s)";
    }
}
