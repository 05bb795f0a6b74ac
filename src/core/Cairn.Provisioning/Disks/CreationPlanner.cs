using Cairn.Common;
using Cairn.Maps;
using static Cairn.Provisioning.ProvisioningPlan;

namespace Cairn.Provisioning.Disks;

/// <summary>
/// Creates an OSD on disks that have been accepted, and undoes a creation that was interrupted.
/// </summary>
/// <remarks>
/// The host is locked from the saving of an intent to its deletion. A command that finds an intent therefore knows that
/// its writer has died. It undoes that creation and begins another with a new UUID, so two disks never share one, even
/// if the first is unplugged for a while.
/// </remarks>
internal static class CreationPlanner
{
    private const long MiB = 1 << 20;

    /// <summary>These are the limits of <c>osd_store_size</c>.</summary>
    private const long MinStoreBytes = 64 * MiB;
    private const long MaxStoreBytes = 1L << 50;

    /// <summary>A store's file can grow one eighth larger than its capacity, and ext4 limits files to 16 TiB.</summary>
    private const int PercentOfFreeSpace = 85;
    private const long MaxExt4StoreBytes = 14L << 40;

    /// <summary>Returns the request with the default capacity, if it is for a directory and has none.</summary>
    public static OsdRequest WithSize(OsdRequest osd, HostState host)
    {
        if (osd.Directory is null || osd.SizeBytes is not null)
        {
            return osd;
        }

        HostDisk directory = host.GetDisk(osd.Directory);
        long bytes = directory.FreeBytes / MiB * PercentOfFreeSpace / 100 * MiB;
        bool isExt = directory.FileSystem is "ext2" or "ext3" or "ext4";
        return osd with { SizeBytes = Math.Min(bytes, isExt ? MaxExt4StoreBytes : MaxStoreBytes) };
    }

    /// <summary>An invalid size in the configuration file would stop every daemon on the host.</summary>
    public static ProvisioningPlan? CheckSize(OsdRequest osd)
    {
        if (osd.SizeBytes is < MinStoreBytes or > MaxStoreBytes)
        {
            return Refuse(
                ErrorCode.InvalidArgument,
                $"the store in {osd.Directory} would have {osd.SizeBytes / MiB} MiB, but needs between 64 MiB and "
                    + "1 PiB; check --size and the free space"
            );
        }

        return null;
    }

    /// <summary>Whether a store may be created on a disk. Encryption needs both ends of a device to be zeroed.</summary>
    public static bool IsBlank(HostDisk disk, bool encrypts) =>
        disk.Contents.Kind == ContentsKind.Empty || (disk.Contents.Kind == ContentsKind.ZeroedStart && !encrypts);

    /// <summary>Registers an OSD whose options have all been decided, and then formats its disks.</summary>
    public static ProvisioningPlan Begin(OsdRequest osd, HostState host, bool runsAsService)
    {
        OsdIntent intent = new(host.NewUuid, [.. osd.Paths], IdWasRequested: osd.Id is not null);
        ProvisioningPlan plan = Do(new Step.SaveIntent(intent), new Step.RegisterOsd(intent.Uuid, osd.Id, osd.Host));
        return plan.Then(new FormatDisk(osd, intent.Uuid, runsAsService)) with
        {
            Cleanup = new UndoCreation(intent.Disks),
        };
    }

    public static ProvisioningPlan Plan(FormatDisk goal, HostState host)
    {
        if (host.Map is null)
        {
            return NeedsMap;
        }

        if (host.Map.FindId(goal.Uuid) is not int id)
        {
            return Refuse(
                ErrorCode.ConcurrentChange,
                "the new OSD was removed from the cluster; run the command again"
            );
        }

        OsdSetup osd = new(id, goal.Uuid, goal.Osd);
        List<Step> steps = [IssueCertificate(osd, keepsOld: false)];
        if (goal.RunsAsService)
        {
            steps.AddRange(PlanMove(osd, host));

            // An earlier OSD with the same ID may have left its unit and its links on this host.
            steps.Add(new Step.DisableOsd(id));
            steps.Add(new Step.DeleteOsdLinks(id));
            steps.Add(new Step.WriteConfig(osd.AddTo(host.Config!)));
        }

        steps.Add(new Step.CreateStore(osd));

        // From here on the OSD is complete. It is kept even if it does not start, and is never formatted again.
        steps.Add(new Step.DeleteIntent(goal.Uuid));
        if (goal.RunsAsService)
        {
            steps.Add(new Step.StartOsd(osd));
            steps.Add(new Step.Report(osd.DescribeRunning()));
        }

        return Do(steps) with
        {
            Cleanup = new UndoCreation([.. goal.Osd.Paths]),
        };
    }

    public static ProvisioningPlan Plan(UndoCreation goal, HostState host)
    {
        if (host.Intents.IsEmpty)
        {
            return Do();
        }

        return host.Map is null ? NeedsMap : Do(PlanUndo(goal.Disks, host, host.Map));
    }

    /// <summary>
    /// Returns the step that moves an OSD in the CRUSH map if it is new to this host, because it cannot move itself.
    /// An OSD that keeps its configured host stays wherever an administrator has put it.
    /// </summary>
    public static Step[] PlanMove(OsdSetup osd, HostState host)
    {
        string target = osd.Request.Host;
        bool isNewToHost = host.Config!.GetCrushHost(osd.Id) != target;
        bool isElsewhere = !host.Map!.Crush.Tree.GetLocation(osd.Id).IsEmpty && !host.Map.IsOnHost(osd.Id, target);
        return isNewToHost && isElsewhere ? [new Step.MoveOsd(osd.Id, target)] : [];
    }

    public static Step IssueCertificate(OsdSetup osd, bool keepsOld) =>
        new Step.IssueCertificate(
            EntityName.Osd(osd.Id),
            keepsOld,
            $"run 'cairn host add {osd.Request.Host} --osd {osd.Id}' as the administrator, "
                + "and then the command that it prints"
        );

    /// <summary>
    /// Returns the steps that undo the interrupted creations on the named disks, and those that have reached no disk.
    /// </summary>
    public static List<Step> PlanUndo(IEnumerable<string> namedDisks, HostState host, OsdMap map)
    {
        HostDisk[] named = [.. namedDisks.Select(host.GetDisk).DistinctBy(static disk => disk.Identity)];
        return [.. host.Intents.SelectMany(intent => PlanUndo(intent, named, host, map))];
    }

    /// <summary>Returns the steps that undo one interrupted creation. They erase no disks but the named ones.</summary>
    public static List<Step> PlanUndo(OsdIntent intent, HostDisk[] named, HostState host, OsdMap map)
    {
        // An OSD that has been up may have data, whatever a leftover intent says. One that is not in the map has either
        // never been registered, or has been removed by an administrator, who then also decides about its disk.
        if (map.FindId(intent.Uuid) is not int id || !map.HasNeverBeenUp(id))
        {
            return [new Step.DeleteIntent(intent.Uuid)];
        }

        // A disk that the command does not name is never erased. Its intent stays for the command that does.
        HostDisk[] toErase = [.. named.Where(disk => host.FindIntent(disk) == intent)];
        if (toErase.Length == 0 && host.Disks.Any(disk => host.FindIntent(disk) == intent))
        {
            return [];
        }

        List<Step> steps = [new Step.DisableOsd(id)];
        steps.AddRange(toErase.Select(static disk => new Step.EraseDisk(disk.Path, disk.Contents)));
        steps.Add(new Step.DeleteOsdLinks(id));

        // The section of a reserved ID shows a repeated replacement that the OSD is local, and whether it is encrypted.
        if (!intent.IdWasRequested && host.Config!.HasSection($"osd.{id}"))
        {
            steps.Add(new Step.RemoveConfigSection($"osd.{id}"));
        }

        steps.Add(new Step.WithdrawOsd(id, KeepsId: intent.IdWasRequested));
        steps.Add(new Step.DeleteIntent(intent.Uuid));
        steps.Add(new Step.Report($"undid the incomplete creation of osd.{id}"));
        return steps;
    }
}
