using Cairn.Common;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Records;

/// <summary>Decides afterward whether the monitors had lost their quorum, which nothing can log at the time.</summary>
/// <remarks>
/// One monitor without a leader proves nothing, because it may have been cut off or stopped. A leader needs a majority,
/// so the quorum was lost if a majority had no leader at the same time. The monitors that have elected the present
/// leader are such a majority, and their periods all end at that election.
/// </remarks>
public static class QuorumLossPolicy
{
    /// <summary>The code in the cluster log. It is not a health check, because health needs a quorum.</summary>
    public const string Code = "MON_QUORUM_LOST";

    /// <summary>The monitors learn of a leader at slightly different times, and their replies take time.</summary>
    private const long ToleranceMs = 2000;

    /// <summary>Returns the records of an outage that the log does not show yet, or null if there was none.</summary>
    /// <param name="own">The leader's latest period without a leader.</param>
    /// <param name="others">The latest periods of those other monitors that have had one.</param>
    /// <param name="monitorCount">The number of all monitors.</param>
    /// <param name="clockMs">The current cluster time.</param>
    /// <param name="nowUnixMs">The time on the leader's wall clock.</param>
    public static HealthUpdate? Evaluate(
        LeaderlessPeriod own,
        IEnumerable<LeaderlessPeriod> others,
        int monitorCount,
        ClusterLog log,
        long clockMs,
        long nowUnixMs
    )
    {
        // A witness is a monitor that was still without a leader when this leader's own period ended. If the witnesses
        // are a majority, no quorum can have existed just before then.
        LeaderlessPeriod[] witnesses = [own, .. others.Where(other => IncludesEndOf(other, own))];
        bool areWitnessesMajority = 2 * witnesses.Length > monitorCount;
        if (!areWitnessesMajority || IsLogged(own, log, clockMs))
        {
            return null;
        }

        // Nothing can be logged without a quorum, so the start and the end of the outage are logged together.
        HealthRecord lost = DescribeOutage(own, witnesses, nowUnixMs);
        HealthRecord restored = new(lost) { Severity = HealthSeverity.HealthOk };
        return new HealthUpdate { Changes = { lost, restored } };
    }

    /// <summary>Builds the log record of a quorum outage, which ended when <paramref name="own"/> did.</summary>
    /// <param name="witnesses">The periods of the monitors that had no leader then, including the leader's own.</param>
    private static HealthRecord DescribeOutage(LeaderlessPeriod own, LeaderlessPeriod[] witnesses, long nowUnixMs)
    {
        // The outage is dated from when the last running witness lost its leader, which is the smallest BeganMsAgo. A
        // monitor that has restarted knows only when it started up.
        LeaderlessPeriod[] running = [.. witnesses.Where(static period => !period.BeganAtStartup)];
        bool isStartKnown = running.Length > 0;
        long beganMsAgo = isStartKnown ? running.Min(static period => period.BeganMsAgo) : own.BeganMsAgo;
        long sinceUnixMs = nowUnixMs - beganMsAgo;

        string since = Timestamp.FormatUtc(sinceUnixMs);
        string until = Timestamp.FormatUtc(nowUnixMs - own.EndedMsAgo);
        string summary = isStartKnown
            ? $"the monitors had no quorum from {since} until {until}"
            : $"the monitors had no quorum until {until}, because a majority of them were not running";

        return new HealthRecord
        {
            Code = Code,
            Severity = HealthSeverity.HealthErr,
            Summary = summary,
            SinceUnixMs = sinceUnixMs,
        };
    }

    private static bool IncludesEndOf(LeaderlessPeriod period, LeaderlessPeriod own) =>
        period.BeganMsAgo >= own.EndedMsAgo && period.EndedMsAgo <= own.EndedMsAgo + ToleranceMs;

    /// <summary>Whether an outage has been logged since the period ended, possibly by another leader.</summary>
    private static bool IsLogged(LeaderlessPeriod own, ClusterLog log, long clockMs) =>
        log.GetLatestHealthRecords(Code, count: 1).Any(record => clockMs - record.ClockMs <= own.EndedMsAgo);
}
