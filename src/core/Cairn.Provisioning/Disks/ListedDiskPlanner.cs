using Cairn.Maps;
using static Cairn.Provisioning.ProvisioningPlan;

namespace Cairn.Provisioning.Disks;

/// <summary>Decides whether a disk that is listed for a Kubernetes node gets a new OSD, and with which ID.</summary>
public static class ListedDiskPlanner
{
    /// <summary>Whether a disk has an OSD that can start. That needs neither the monitors nor any other disk.</summary>
    /// <param name="intents">The UUIDs of the OSDs whose creation has not ended.</param>
    public static bool HasCompleteStore(DiskContents contents, Guid fsid, IEnumerable<Guid> intents)
    {
        if (contents.Kind != ContentsKind.Store || contents.Owner is not DiskOwner owner)
        {
            return false;
        }

        return owner.Fsid == fsid && !intents.Contains(owner.Uuid);
    }

    internal static ProvisioningPlan Plan(PrepareListedDisk goal, HostState host)
    {
        ProvisioningPlan? refusal = OsdRequestChecker.Check(goal.Osd, host);
        if (refusal is not null)
        {
            return refusal;
        }

        HostDisk disk = host.GetDisk(goal.Osd.DataPath);
        if (HasCompleteStore(disk.Contents, host.Fsid, host.Intents.Select(static intent => intent.Uuid)))
        {
            return Do();
        }

        if (host.Map is not OsdMap map)
        {
            return NeedsMap;
        }

        List<Step> undo = CreationPlanner.PlanUndo(goal.Osd.Paths, host, map);
        if (undo.Count > 0)
        {
            return Do(undo).Then(goal);
        }

        // The cluster gets this default only after its recovery key has been stored safely.
        if (goal.Osd.Encrypt == true && !map.Encryption.EncryptNewOsds)
        {
            return Do(new Step.Pause()).Then(goal);
        }

        OsdRequest osd = CreationPlanner.WithSize(goal.Osd, host) with
        {
            Encrypt = map.Encryption.EncryptNewOsds,
            Id = FindDestroyedOsd(goal.Osd.Host, map),
        };
        return CheckBlank(osd, disk)
            ?? CheckDirectory(osd, disk)
            ?? OsdRequestChecker.CheckEncryption(osd, host)
            ?? CheckNoDiskIsMissing(goal, host, map)
            ?? CreationPlanner.Begin(osd, host, runsAsService: false);
    }

    private static int? FindDestroyedOsd(string node, OsdMap map) =>
        map.ListIds().Where(id => map.FindOsd(id)!.Destroyed && map.IsOnHost(id, node)).Cast<int?>().FirstOrDefault();

    private static ProvisioningPlan? CheckBlank(OsdRequest osd, HostDisk disk)
    {
        if (CreationPlanner.IsBlank(disk, osd.Encrypt == true))
        {
            return null;
        }

        string remedy =
            disk.Type == DiskType.Device ? "zero both its first and its last 2 MiB" : "delete the files in it";
        return Refuse(
            ErrorCode.NotEmpty,
            $"{disk.Path} is neither empty nor a readable OSD of this cluster: it {disk.Contents.Phrase}; "
                + $"if you no longer need its data, {remedy} (see 'To remove a disk' in the Kubernetes guide)"
        );
    }

    private static ProvisioningPlan? CheckDirectory(OsdRequest osd, HostDisk disk)
    {
        if (osd.Directory is null)
        {
            return null;
        }

        if (disk.Type == DiskType.Missing)
        {
            return Refuse(
                ErrorCode.FileNotFound,
                $"{disk.Path} does not exist; mount its file system, or create it for a new OSD"
            );
        }

        if (disk.IsMountPoint)
        {
            return Refuse(
                ErrorCode.InvalidArgument,
                $"{disk.Path} is a mount point, which would look like an empty disk when it is not mounted; "
                    + "list a subdirectory"
            );
        }

        if (disk.IsInMemory)
        {
            return Refuse(ErrorCode.InvalidArgument, $"{disk.Path} is in memory, and would not survive a reboot");
        }

        if (osd.SizeBytes > disk.Bytes)
        {
            return Refuse(
                ErrorCode.InvalidArgument,
                $"the size of {disk.Path} is {osd.SizeBytes >> 20} MiB, "
                    + $"but its file system has only {disk.Bytes >> 20} MiB"
            );
        }

        return CreationPlanner.CheckSize(osd);
    }

    /// <summary>A disk that is mistyped, unmounted or unreadable must not be replaced by an empty one unnoticed.</summary>
    private static ProvisioningPlan? CheckNoDiskIsMissing(PrepareListedDisk goal, HostState host, OsdMap map)
    {
        Guid?[] found = [.. goal.NamedDisks.Select(path => host.GetOwner(host.GetDisk(path))?.Uuid)];
        foreach (int id in map.ListIds())
        {
            OsdState osd = map.FindOsd(id)!;
            if (!osd.Destroyed && map.IsOnHost(id, goal.Osd.Host) && !found.Contains(osd.Uuid))
            {
                return Refuse(
                    ErrorCode.StoreNotFound,
                    $"osd.{id} is on none of the disks listed for {goal.Osd.Host}; "
                        + $"if its disk has failed, run 'cairn osd replace --now {id}'"
                );
            }
        }

        return null;
    }
}
