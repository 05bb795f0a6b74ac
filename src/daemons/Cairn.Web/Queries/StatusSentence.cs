using Cairn.Admin.Status;
using Cairn.Maps.Stats;

namespace Cairn.Web.Queries;

/// <summary>
/// States the condition of the cluster in one sentence, which names the worst problem. The PGs' states decide what is
/// said about the data, because the health checks allow a PG some time before they fail.
/// </summary>
internal static class StatusSentence
{
    public static string From(ClusterStatus status)
    {
        int downOsds = (int)(status.Osds.Total - status.Osds.Up);
        string sentence = DescribeDataProblem(status) ?? DescribeAvailableCluster(status, downOsds);
        if (downOsds != 0)
        {
            string verb = downOsds == 1 ? "is" : "are";
            sentence = $"{downOsds} of {status.Osds.Total} OSDs {verb} down; {sentence}";
        }

        return $"{char.ToUpperInvariant(sentence[0])}{sentence[1..]}.";
    }

    /// <summary>Rates the condition that the sentence states, which the health checks may not report yet.</summary>
    public static Severity GetSeverity(ClusterStatus status)
    {
        if (status.Health.Status == HealthStatus.Error || IsDataUnavailable(status))
        {
            return Severity.Error;
        }

        bool areAllOsdsUp = status.Osds.Up == status.Osds.Total;
        bool hasDataProblem = DescribeDataProblem(status) is not null;
        bool isHealthy = status.Health.Status == HealthStatus.Ok && areAllOsdsUp && !hasDataProblem;
        return isHealthy ? Severity.Ok : Severity.Warning;
    }

    private static bool IsDataUnavailable(ClusterStatus status)
    {
        bool isPaused = status.Osds.Flags.Contains("pause");
        return AnyPg(status, IsUnavailable) || isPaused || FailsAny(status, "PG_AVAILABILITY");
    }

    /// <returns>The worst problem that affects the data or access to it, or null if there is none.</returns>
    private static string? DescribeDataProblem(ClusterStatus status)
    {
        if (IsDataUnavailable(status))
        {
            return "some data cannot be read or written";
        }

        if (AnyPg(status, IsUnknown))
        {
            return "the monitors are waiting for the OSDs to report the state of some data";
        }

        if (FailsAny(status, "PG_DAMAGED", "OBJECT_UNFOUND", "VOLUME_DAMAGED"))
        {
            return "some data is damaged";
        }

        if (FailsAny(status, "OSD_FULL"))
        {
            return "some writes are blocked, because an OSD is full";
        }

        if (FailsAny(status, "POOL_FULL"))
        {
            return "some writes are blocked, because a pool is full";
        }

        if (FailsAny(status, "VOLUME_IO_BLOCKED", "SLOW_OPS"))
        {
            return "some requests are blocked";
        }

        if (AnyPg(status, Severities.HasLessRedundancy))
        {
            return "all data is available, but with less redundancy";
        }

        return null;
    }

    /// <summary>
    /// Describes a cluster whose data has no problem. It is called healthy only if all OSDs are up, and any failed
    /// check is muted.
    /// </summary>
    private static string DescribeAvailableCluster(ClusterStatus status, int downOsds)
    {
        int problems = status.Health.Checks.Count(static check => !check.Muted);
        if (problems > 0)
        {
            string verb = problems == 1 ? "needs" : "need";
            return $"all data is available, but {Pluralize(problems, "problem")} {verb} attention";
        }

        if (downOsds > 0)
        {
            return "all data is available";
        }

        // All checks that remain are muted.
        int mutedChecks = status.Health.Checks.Count;
        if (mutedChecks > 0)
        {
            return $"the cluster is healthy, except for {Pluralize(mutedChecks, "muted check")}";
        }

        return "the cluster is healthy";
    }

    private static bool FailsAny(ClusterStatus status, params string[] codes) =>
        status.Health.Checks.Any(check => codes.Contains(check.Code));

    private static bool AnyPg(ClusterStatus status, Func<PgStates, bool> test) =>
        status.Data.PgStates.Any(state => state.Value > 0 && test(PgStateNames.Parse(state.Key)));

    private static bool IsUnknown(PgStates states) => states == PgStates.Unknown;

    private static bool IsUnavailable(PgStates states) => !Severities.IsServing(states) && !IsUnknown(states);
}
