using Cairn.Maps;
using Cairn.Maps.Stats;
using static Cairn.Provisioning.ProvisioningPlan;

namespace Cairn.Provisioning.Disks;

/// <summary>
/// Decides whether a disk may be wiped. Without confirmation, that is allowed only if its contents are known to be
/// unneeded.
/// </summary>
public static class WipePlanner
{
    /// <summary>
    /// Allows an empty disk to be wiped, as well as the store of an OSD that has left this cluster, if no PG may need it.
    /// </summary>
    /// <param name="description">What the disk contains, as in <see cref="DiskContents.Description"/>.</param>
    /// <param name="owner">The OSD that the disk belongs to, if any.</param>
    /// <param name="map">The cluster's newest map. It is needed only for a store of this cluster.</param>
    /// <param name="pgs">The states of all PGs. They are needed only for an OSD that has left this cluster.</param>
    /// <returns>The reason not to wipe the disk, or null if there is none.</returns>
    public static string? GetRefusalReason(
        bool isEmpty,
        string description,
        DiskOwner? owner,
        Guid fsid,
        OsdMap? map,
        IEnumerable<PgStat>? pgs
    )
    {
        if (isEmpty)
        {
            return null;
        }

        // The disk contains something other than a store, which may still be needed.
        if (owner is null)
        {
            return description;
        }

        if (owner.Fsid != fsid)
        {
            return $"contains {description} of another cluster ({owner.Fsid})";
        }

        ArgumentNullException.ThrowIfNull(map);
        if (map.Contains(owner))
        {
            return $"contains {description}, which is still part of the cluster; "
                + $"run 'cairn osd replace {owner.Id}' or 'cairn osd retire {owner.Id}' first";
        }

        ArgumentNullException.ThrowIfNull(pgs);
        string? need = FindPossibleNeed(pgs);
        if (need is not null)
        {
            return $"contains {description}, which is no longer in the cluster but may have the last copy of some data, "
                + $"because {need}; see 'cairn health detail'";
        }

        return null;
    }

    /// <summary>
    /// Returns why the disk of a former OSD may still be needed, or null. All PGs count, because the map no longer shows
    /// which of them it had.
    /// </summary>
    public static string? FindPossibleNeed(IEnumerable<PgStat> pgs)
    {
        foreach (PgStat stat in pgs)
        {
            PgId pg = new(stat.Pool, stat.Seed);
            PgStates states = PgStateNames.Parse(stat.State);
            if (!states.HasFlag(PgStates.Active) || states.HasFlag(PgStates.Stale))
            {
                return $"pg {pg} is {stat.State}";
            }

            if (stat.ObjectsUnfound > 0)
            {
                return $"pg {pg} has unfound objects";
            }
        }

        return null;
    }

    internal static ProvisioningPlan Plan(WipeDisk goal, HostState host)
    {
        HostDisk disk = host.GetDisk(goal.Path);
        if (disk.Type is not (DiskType.Device or DiskType.Directory))
        {
            return Refuse(
                ErrorCode.WrongFileType,
                $"{goal.Path} is neither a block device nor the directory of a store"
            );
        }

        if (goal.IsForced)
        {
            return PlanWipe(disk, host);
        }

        OsdIntent[] interrupted = FindInterruptedCreations(disk, host);
        if (host.Map is null && (interrupted.Length > 0 || host.GetOwner(disk) is not null))
        {
            return NeedsMap;
        }

        Step[] undo = [.. interrupted.SelectMany(intent => CreationPlanner.PlanUndo(intent, [disk], host, host.Map!))];
        if (undo.Length > 0)
        {
            return PlanAbandonment(goal, disk, undo);
        }

        bool isFormerOsd = host.GetOwner(disk) is DiskOwner owner && !host.Map!.Contains(owner);
        if (isFormerOsd && host.Pgs is null)
        {
            return NeedsPgs;
        }

        DiskContents contents = disk.Contents;
        bool isEmpty = contents.Kind == ContentsKind.Empty;
        string? reason = DescribeUnusedCopy(disk, host)
            ?? GetRefusalReason(isEmpty, contents.Description, contents.Owner, host.Fsid, host.Map, host.Pgs);
        if (reason is not null)
        {
            return Refuse(
                ErrorCode.UnsafeToDestroy,
                $"{goal.Path} {reason}. Nothing was changed; pass --yes-i-really-mean-it to wipe it anyway"
            );
        }

        return PlanWipe(disk, host);
    }

    /// <summary>
    /// Describes a disk whose OSD runs on another, or returns null. Wiping it still needs confirmation, because a second
    /// path to the OSD's own disk looks the same.
    /// </summary>
    private static string? DescribeUnusedCopy(HostDisk disk, HostState host)
    {
        DiskOwner? owner = host.GetOwner(disk);
        if (owner is null || !host.Map!.Contains(owner) || !host.Map!.FindOsd(owner.Id)!.Up)
        {
            return null;
        }

        if (disk.IsInUse || DiskCopies.IsConfigured(disk))
        {
            return null;
        }

        return $"contains a copy of {disk.Contents.Description}, which is running on another disk; "
            + "before you wipe it, make sure that it is the older copy, and not a second path to that disk";
    }

    /// <summary>Finds the creations that have written to a disk, or that were about to if it is still empty.</summary>
    private static OsdIntent[] FindInterruptedCreations(HostDisk disk, HostState host)
    {
        if (host.FindIntent(disk) is OsdIntent writer)
        {
            return [writer];
        }

        if (disk.Contents.Kind != ContentsKind.Empty)
        {
            return [];
        }

        bool NamesDisk(OsdIntent intent) => intent.Disks.Any(path => host.GetDisk(path).Identity == disk.Identity);
        return [.. host.Intents.Where(NamesDisk)];
    }

    /// <summary>Wiping the disk of an interrupted creation abandons that creation.</summary>
    private static ProvisioningPlan PlanAbandonment(WipeDisk goal, HostDisk disk, Step[] undo)
    {
        bool isEmptyAfterward = disk.Contents.Kind == ContentsKind.Empty || undo.OfType<Step.EraseDisk>().Any();
        if (isEmptyAfterward)
        {
            return Do(undo);
        }

        // Only an outdated intent is deleted, and the usual rules then decide about the disk.
        return Do(undo).Then(goal);
    }

    private static ProvisioningPlan PlanWipe(HostDisk disk, HostState host)
    {
        if (disk.Type == DiskType.Directory && disk.Contents.Kind == ContentsKind.Empty)
        {
            return Refuse(ErrorCode.StoreNotFound, $"{disk.Path} contains no store; check that its disk is mounted");
        }

        // If the OSD's ID has been reused for another disk, the configuration refers to that disk and is kept.
        DiskOwner? owner = host.GetOwner(disk);
        int? localOsd = owner is not null && disk.ConfiguredOsds.Contains(owner.Id) ? owner.Id : null;

        // An encrypted OSD that was removed while it ran keeps restarting, and so keeps its disks unlocked.
        bool isOnlyUnlocked =
            localOsd is int stopped && disk.Contents.IsEncrypted && !host.RunningOsds.Contains(stopped);
        if (disk.IsInUse && !isOnlyUnlocked)
        {
            return Refuse(ErrorCode.StoreInUse, $"{disk.Path} is mounted or in use by another process");
        }

        // The disk is erased last, because an empty one would not show which OSD is left to disable.
        List<Step> steps = [];
        if (localOsd is int id)
        {
            steps.Add(new Step.DisableOsd(id));
            steps.Add(new Step.DeleteOsdLinks(id));
            steps.Add(new Step.RemoveConfigSection($"osd.{id}"));
            steps.Add(new Step.Report($"disabled osd.{id} on this host"));
        }

        string former = disk.Contents.Owner is null ? "" : $", which contained {disk.Contents.Description}";
        steps.Add(new Step.EraseDisk(disk.Path, disk.Contents));
        steps.Add(new Step.Report($"wiped {disk.Path}{former}"));
        return Do(steps);
    }
}
