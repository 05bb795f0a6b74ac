using System.Collections.Immutable;
using Cairn.Maps.Snapshots;

namespace Cairn.Backups;

/// <summary>
/// Decides when a policy creates and removes backups, by the rules of snapshot schedules. The time is passed in.
/// </summary>
internal sealed class BackupSchedule
{
    private const int MaxRules = 8;
    private const long MonthMs = 31 * 86_400_000L;
    private const long GraceMs = 60_000;
    private const long FirstRetryMs = 5_000;
    private const long LastRetryMs = 15 * 60_000;

    private readonly ImmutableArray<RetentionRule> _rules;

    public BackupSchedule(IReadOnlyCollection<string> rules) =>
        _rules = rules.Count is 0 or > MaxRules
            ? throw new BackupException(
                ErrorCode.InvalidArgument,
                $"a policy needs 1 to {MaxRules} rules, such as daily=7"
            )
            :
            [
                .. rules.Select(static text =>
                    RetentionRule.TryParse(text, out RetentionRule rule)
                        ? rule
                        : throw new BackupException(
                            ErrorCode.InvalidArgument,
                            $"invalid rule '{text}': expected a period of at least 10s and a count, such as daily=7 or 15m=8"
                        )
                ),
            ];

    public long ShortestPeriodMs =>
        _rules.Min(static rule => (rule.PeriodSeconds * 1000L) + (rule.PeriodMonths * MonthMs));

    /// <summary>Whether a new period has begun. After a failure, the pause doubles up to a limit.</summary>
    public bool IsDue(StatusRecord status, long nowMs)
    {
        long pauseMs = Math.Min(
            FirstRetryMs << Math.Clamp(status.Failures - 1, 0, 20),
            Math.Min(ShortestPeriodMs, LastRetryMs)
        );
        return new SnapshotSchedule(default, _rules) { LastUnixMs = status.SuccessUnixMs }.IsDue(nowMs)
            && (status.Failures == 0 || Math.Abs(nowMs - status.FailureUnixMs) >= pauseMs);
    }

    /// <param name="sinceMs">
    /// The time of the last backup, or since which one has been expected. One in the future is wrong.
    /// </param>
    public bool IsLate(long sinceMs, long nowMs) => Math.Abs(nowMs - sinceMs) > (2 * ShortestPeriodMs) + GraceMs;

    /// <summary>
    /// Returns the backups that no rule retains. The newest is always kept, and none is removed for its age alone.
    /// </summary>
    /// <param name="backups">Oldest first.</param>
    public IEnumerable<T> FindExpired<T>(T[] backups, Func<T, long> getTimeMs)
    {
        SnapshotSet all = backups.Aggregate(SnapshotSet.Empty, (set, backup) =>
            set.With(new(set.Newest + 1, getTimeMs(backup)))
        );
        return new SnapshotSchedule(default, _rules) { SnapshotIds = [.. all.All.Select(static s => s.Id)] }
            .FindExpired(all)
            .Where(id => id != all.Newest)
            .Select(id => backups[id - 1]);
    }
}
