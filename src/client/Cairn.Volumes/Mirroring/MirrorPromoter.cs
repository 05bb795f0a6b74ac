using Cairn.Maps;
using Cairn.Maps.Volumes;

namespace Cairn.Volumes.Mirroring;

/// <summary>Promotes copies of mirrored volumes. The standbys of a group all get the content of one instant.</summary>
/// <remarks>
/// The standbys are rolled back before any of them becomes writable, so an interrupted promotion can be repeated.
/// </remarks>
internal sealed class MirrorPromoter(bool force, CancellationToken token)
{
    /// <summary>How much longer than two periods the time between two rounds can be, as for a stale standby.</summary>
    private const long RoundGraceMs = 60_000;

    /// <summary>Promotes one copy with its newest content, whatever its group has.</summary>
    public async Task PromoteAloneAsync(MirrorCopy copy)
    {
        RequirePromotable(copy);
        await copy.SetRoleAsync(VolumeMirrorRole.Primary).NoContext();

        // Partly received changes are rolled back. With force, that happens even if the receiver has the volume open.
        await copy.UndoInterruptedAsync(force).NoContext();
    }

    /// <summary>Promotes copies, after it has checked that all of them can be.</summary>
    public async Task<MirrorPromotion[]> PromoteTogetherAsync(MirrorCopy[] copies)
    {
        foreach (MirrorCopy copy in copies)
        {
            RequirePromotable(copy);
        }

        Dictionary<MirrorCopy, string> instants = await ChooseInstantsAsync(copies).NoContext();
        HashSet<MirrorCopy> rolledBack = [.. instants.Keys.Where(copy => GetNewest(copy) != instants[copy])];
        foreach (MirrorCopy copy in rolledBack)
        {
            RequireSpaceForRollback(copy);
        }

        foreach (MirrorCopy copy in rolledBack)
        {
            await RestoreAsync(copy, instants[copy]).NoContext();
        }

        List<MirrorPromotion> promotions = [];
        foreach (MirrorCopy copy in copies)
        {
            MirrorCopy promoted = await MirrorCopy.GetAsync(copy.Pool, copy.Info, token).NoContext();
            await PromoteAloneAsync(promoted).NoContext();
            promoted = await MirrorCopy.GetAsync(copy.Pool, copy.Info, token).NoContext();

            // If the other cluster is still running, it may have completed a transfer since the instant was chosen.
            if (instants.TryGetValue(copy, out string? instant) && GetNewest(promoted) != GetNewest(copy))
            {
                await RestoreAsync(promoted, instant).NoContext();
                rolledBack.Add(copy);
            }

            promotions.Add(new MirrorPromotion(promoted.Info, rolledBack.Contains(copy) ? instants[copy] : ""));
        }

        return [.. promotions];
    }

    private static bool IsReady(MirrorCopy copy) => copy.Role == VolumeMirrorRole.Ready;

    private static string? GetNewest(MirrorCopy copy) => copy.Snapshots.LastOrDefault()?.Name;

    /// <summary>In a full pool, the rollback would wait indefinitely while the volume is unreadable.</summary>
    private static void RequireSpaceForRollback(MirrorCopy copy)
    {
        Pool? pool = copy.Pool.Context.MapWithPool?.Pools.GetValueOrDefault(copy.Info.PoolId);
        if (pool is not null && pool.Flags.HasFlag(PoolFlags.Full))
        {
            throw new VolumeException(
                ErrorCode.QuotaExceeded,
                $"cannot promote volume {copy.Info}: its last changes must be rolled back, but pool '{pool.Name}' has "
                    + $"reached its quota; raise it with 'cairn pool set {pool.Name} quota_max_bytes SIZE', or free some space"
            );
        }
    }

    /// <summary>Returns the newest snapshot that all members of a standby's group have, or null if it has no group.</summary>
    /// <param name="all">The copies in this cluster that can be members.</param>
    private static GroupInstant? FindInstant(MirrorCopy standby, MirrorCopy[] all)
    {
        MirrorCopy[] candidates = [.. all.Where(copy => copy.State.Target == standby.State.Target)];
        IReadOnlyList<string> group = standby.State.FindGroup(candidates.Select(static copy => copy.State));
        if (group.Count == 0)
        {
            return null;
        }

        MirrorCopy[] members = [.. candidates.Where(copy => group.Contains(copy.State.Id))];
        int missing = group.Except(members.Select(static member => member.State.Id)).Count();
        if (missing > 0)
        {
            throw CreateGroupError(
                standby,
                $"{missing} of its members have no complete copy in this pool; name them too if they are in another"
            );
        }

        string[][] names = [.. members.Select(static member => member.Snapshots.Select(static s => s.Name).ToArray())];
        string? common = VolumeMirrorState.FindCommonSnapshot(names);
        if (common is null)
        {
            throw CreateGroupError(standby, $"its members ({FormatPaths(members)}) have no snapshot in common");
        }

        foreach (MirrorCopy member in members.Where(static member => member.Role != VolumeMirrorRole.Primary))
        {
            string? reason = FindReasonAgainstRollback(member, group, common);
            if (reason is not null)
            {
                throw CreateGroupError(
                    standby,
                    $"the newest snapshot of all members ({FormatPaths(members)}) is {common}, but {reason}"
                );
            }
        }

        return new GroupInstant(members, common);
    }

    /// <summary>
    /// Returns why a member must not be rolled back to a snapshot of a group, or null if that would undo at most one
    /// interrupted round of that group.
    /// </summary>
    private static string? FindReasonAgainstRollback(MirrorCopy member, IReadOnlyList<string> group, string snapshot)
    {
        SnapshotDescription[] fromSnapshot = [.. member.Snapshots.SkipWhile(s => s.Name != snapshot)];
        int laterCount = fromSnapshot.Length - 1;
        if (laterCount == 0)
        {
            return null;
        }

        // The other members still record the group after their sources have been removed, or have left the policy.
        SnapshotDescription newest = fromSnapshot[^1];
        if (!member.State.Group.ToHashSet().SetEquals(group))
        {
            return $"{member.Info} has been backed up without this group, and has {newest.Name}";
        }

        // The snapshots in between may have expired, so the time counts as well as their number.
        long aheadMs = newest.CreatedUnixMs - fromSnapshot[0].CreatedUnixMs;
        if (laterCount > 1 || SpansSeveralRounds(member.State, aheadMs))
        {
            return $"that is more than one round behind {member.Info}, which has {newest.Name}";
        }

        return null;
    }

    private static bool SpansSeveralRounds(VolumeMirrorState state, long durationMs)
    {
        // Without rules, backups have no period, and none of their snapshots expires.
        if (state.Retention.Count == 0)
        {
            return false;
        }

        long periodMs = state.GetRules().Min(static rule => rule.LongestPeriodMs);
        return durationMs > (2 * periodMs) + RoundGraceMs;
    }

    private static string FormatPaths(MirrorCopy[] copies) => string.Join(' ', copies.Select(static copy => copy.Info));

    private static VolumeException CreateGroupError(MirrorCopy standby, string problem) =>
        new(
            ErrorCode.ConfirmationRequired,
            $"cannot promote volume {standby.Info} at the same instant as its group: {problem}. "
                + "To give each volume its newest backup instead, use --ignore-group"
        );

    private void RequirePromotable(MirrorCopy copy)
    {
        if (copy.Info.Operation == VolumeOperation.Import)
        {
            throw new VolumeException(
                ErrorCode.VolumeIncomplete,
                $"cannot promote volume {copy.Info}: its first copy is incomplete"
            );
        }

        // The right to write passes from a demoted primary to the other copy with the last changes, which makes that
        // copy "ready". A copy without the right, such as a standby, may lack the latest data.
        if (!copy.HasRightToWrite && !force)
        {
            throw new VolumeException(
                ErrorCode.ConfirmationRequired,
                $"cannot promote volume {copy.Info}: its other copy is primary or ready, and may have newer data; "
                    + "demote that one and wait for the next backup or, if its cluster is lost, use --force"
            );
        }

        if (!force)
        {
            copy.RequireIntactIfReady();
        }

        if (copy.IsInconsistent)
        {
            RequireSpaceForRollback(copy);
        }
    }

    /// <summary>
    /// Returns the snapshot that each standby with a group gets. It throws if another member would be left with, or
    /// would get, the content of another instant.
    /// </summary>
    private async Task<Dictionary<MirrorCopy, string>> ChooseInstantsAsync(MirrorCopy[] copies)
    {
        // Copies that are all ready have the last changes of their demoted sources, so none is rolled back.
        MirrorCopy[] standbys = [.. copies.Where(static copy => copy.Role == VolumeMirrorRole.Standby)];
        if (standbys.Length == 0)
        {
            return [];
        }

        MirrorCopy[] all = await AddCopiesInSamePoolsAsync(copies).NoContext();
        Dictionary<MirrorCopy, GroupInstant> groups = [];
        foreach (MirrorCopy standby in standbys)
        {
            GroupInstant? instant = FindInstant(standby, all);
            if (instant is not null)
            {
                groups[standby] = instant;
            }
        }

        Dictionary<MirrorCopy, string> instants = groups.ToDictionary(static g => g.Key, static g => g.Value.Snapshot);
        foreach ((MirrorCopy standby, GroupInstant group) in groups)
        {
            // A handover may have been interrupted after it had reached some of the members.
            foreach (MirrorCopy ready in group.Members.Intersect(copies).Where(IsReady))
            {
                instants.TryAdd(ready, group.Snapshot);
            }

            // A primary member has been promoted by an earlier command, which has chosen the same instant.
            MirrorCopy? differing = group
                .Members.Where(static member => member.Role != VolumeMirrorRole.Primary)
                .FirstOrDefault(member => (instants.GetValueOrDefault(member) ?? GetNewest(member)) != group.Snapshot);
            if (differing is not null)
            {
                throw CreateGroupError(
                    standby,
                    $"the newest snapshot of all members is {group.Snapshot}, but {differing.Info} is ahead of that; "
                        + $"promote them together, with 'cairn volume promote {FormatPaths(group.Members)} --force'"
                );
            }
        }

        return instants;
    }

    /// <summary>Returns these copies, and the other mirrored volumes of their pools that have a snapshot.</summary>
    private async Task<MirrorCopy[]> AddCopiesInSamePoolsAsync(MirrorCopy[] copies)
    {
        List<MirrorCopy> all = [.. copies];
        foreach (VolumePool pool in copies.DistinctBy(static copy => copy.Info.PoolId).Select(static copy => copy.Pool))
        {
            VolumeList withSnapshots = new() { SnapshotName = "" };
            await foreach (VolumeDescription volume in pool.ListAsync(withSnapshots, token).NoContext())
            {
                if (volume.Record is { Mirror: not null, Trash: null })
                {
                    all.Add(new MirrorCopy(pool, volume, token));
                }
            }
        }

        return [.. all.DistinctBy(static copy => copy.Info.Id)];
    }

    private async Task RestoreAsync(MirrorCopy copy, string snapshot) =>
        await copy.Pool.Snapshots.RestoreAsync(copy.Info, snapshot, force, progress: null, token).NoContext();

    /// <summary>The members of a group, and the newest snapshot that all of them have.</summary>
    private sealed record GroupInstant(MirrorCopy[] Members, string Snapshot);
}
