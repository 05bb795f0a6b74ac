using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps.Snapshots;

namespace Cairn.Backups;

/// <summary>
/// Decides when a policy creates and removes backups, by the rules of snapshot schedules. The time is passed in.
/// </summary>
internal sealed class BackupSchedule
{
    private const int MaxRules = 8;
    private const long GraceMs = 60_000;
    private const long FirstRetryMs = 5_000;
    private const long LongestRetryMs = 15 * 60_000;

    /// <summary>Keeps the retry delay from overflowing before it is limited.</summary>
    private const int MaxRetryDoublings = 20;

    private readonly ImmutableArray<RetentionRule> _rules;

    /// <exception cref="BackupException">The rules are invalid.</exception>
    public BackupSchedule(IReadOnlyCollection<string> rules)
    {
        if (rules.Count is 0 or > MaxRules)
        {
            throw new BackupException(
                ErrorCode.InvalidArgument,
                $"a policy needs 1 to {MaxRules} rules, such as daily=7"
            );
        }

        _rules = [.. rules.Select(ParseRule)];
    }

    public ImmutableArray<RetentionRule> Rules => _rules;

    public long ShortestPeriodMs => _rules.Min(static rule => rule.LongestPeriodMs);

    /// <summary>Returns whether a new period has begun since the last backup, and any retry delay has passed.</summary>
    public bool IsDue(StatusRecord status, long nowMs)
    {
        // A run that a user has canceled is not repeated in its period.
        long lastMs = Math.Max(status.SuccessUnixMs, status.CanceledUnixMs);
        SnapshotSchedule schedule = new(Id: default, _rules) { LastUnixMs = lastMs };
        if (!schedule.IsDue(nowMs))
        {
            return false;
        }

        if (status.Failures == 0)
        {
            return true;
        }

        return Math.Abs(nowMs - status.FailureUnixMs) >= GetRetryDelayMs(status.Failures);
    }

    /// <summary>
    /// Returns whether more than two of the shortest periods, and a grace time, have passed without a backup.
    /// </summary>
    /// <param name="sinceMs">
    /// The time of the last backup, or since which one has been expected. A time in the future is wrong, so it counts
    /// like one that is as far in the past.
    /// </param>
    public bool IsLate(long sinceMs, long nowMs) => Math.Abs(nowMs - sinceMs) > (2 * ShortestPeriodMs) + GraceMs;

    /// <summary>Returns the backups of a policy that its rules no longer retain.</summary>
    /// <remarks>
    /// A rule such as <c>daily=7</c> retains the first backup of each of the last seven days that have one, as for
    /// snapshots. The newest complete backup is always retained, and no backup expires because of its age alone.
    /// </remarks>
    public BackupInfo[] FindExpiredBackups(BackupInfo[] backups, string policy)
    {
        // Backups that are known to be running or interrupted never expire.
        BackupInfo[] candidates = [.. backups.Where(backup => !backup.IsUnfinished && backup.Record?.Policy == policy)];
        BackupInfo[] complete = [.. candidates.Where(static backup => backup.IsComplete)];
        List<BackupInfo> expired = [.. FindExpired(complete, GetTimeMs)];

        // The other candidates are doubtful, for example because they have lost a file.
        IEnumerable<BackupInfo> doubtful = candidates.Except(complete);
        expired.AddRange(doubtful.Where(backup => WouldExpireIfComplete(backup, candidates)));

        // A backup that was named while the target was hiding the others can sort before older ones.
        expired.RemoveAll(backup => complete.Length > 0 && HasLaterSnapshot(backup, complete[^1]));

        RequireNewestRetained(complete, expired, policy);
        return [.. expired];
    }

    /// <summary>
    /// Returns the backups that no rule retains. The newest is always kept, and none is removed for its age alone.
    /// </summary>
    /// <param name="backups">Oldest first.</param>
    public IEnumerable<T> FindExpired<T>(T[] backups, Func<T, long> getTimeMs)
    {
        // Each backup is represented by a snapshot whose ID is the backup's position plus one.
        SnapshotSet snapshots = SnapshotSet.Empty;
        foreach (T backup in backups)
        {
            snapshots = snapshots.With(new Snapshot(snapshots.Newest + 1, getTimeMs(backup)));
        }

        ImmutableArray<ulong> ids = [.. snapshots.All.Select(static snapshot => snapshot.Id)];
        SnapshotSchedule schedule = new(Id: default, _rules) { SnapshotIds = ids };
        ImmutableArray<ulong> expiredIds = schedule.FindExpired(snapshots);
        return expiredIds.Where(id => id != snapshots.Newest).Select(id => backups[id - 1]);
    }

    /// <summary>
    /// Judges a doubtful backup against the complete ones only. It may be unusable, so it must not take the place of
    /// any other backup.
    /// </summary>
    private bool WouldExpireIfComplete(BackupInfo doubtful, BackupInfo[] candidates)
    {
        BackupInfo[] completeAndThis = [.. candidates.Where(backup => backup.IsComplete || backup == doubtful)];
        return FindExpired(completeAndThis, GetTimeMs).Contains(doubtful);
    }

    /// <summary>Both signs must agree, because a clock can be wrong, and a recovered cluster can reuse IDs.</summary>
    private static bool HasLaterSnapshot(BackupInfo backup, BackupInfo other) =>
        backup.Record!.SnapshotId > other.Record!.SnapshotId && backup.Created > other.Created;

    private static long GetTimeMs(BackupInfo backup) => backup.Record!.CreatedUnixMs;

    /// <summary>Checks that the newest complete backup of a policy is not among the expired ones.</summary>
    private static void RequireNewestRetained(BackupInfo[] complete, List<BackupInfo> expired, string policy)
    {
        BackupInfo? newest = complete.LastOrDefault();
        Invariant.Require(
            newest is null || !expired.Contains(newest),
            $"backup {newest?.Id} would expire, although it is the newest of policy '{policy}'"
        );
    }

    private static RetentionRule ParseRule(string text)
    {
        if (!RetentionRule.TryParse(text, out RetentionRule rule))
        {
            throw new BackupException(
                ErrorCode.InvalidArgument,
                $"invalid rule '{text}': expected a period of at least 10s and a count, such as daily=7 or 15m=8"
            );
        }

        return rule;
    }

    /// <summary>Returns the delay after consecutive failures, which doubles with each of them up to a limit.</summary>
    private long GetRetryDelayMs(int failures)
    {
        int doublings = Math.Clamp(failures - 1, 0, MaxRetryDoublings);
        long limitMs = Math.Min(ShortestPeriodMs, LongestRetryMs);
        return Math.Min(FirstRetryMs << doublings, limitMs);
    }
}
