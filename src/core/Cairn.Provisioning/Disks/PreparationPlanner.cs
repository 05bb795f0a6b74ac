using Cairn.Maps;
using static Cairn.Provisioning.ProvisioningPlan;

namespace Cairn.Provisioning.Disks;

/// <summary>Decides whether a disk gets a new OSD, and whether that OSD may replace another.</summary>
internal static class PreparationPlanner
{
    private const long MinReplacementBytes = 1L << 30;

    public static ProvisioningPlan Plan(PrepareDisk goal, HostState host)
    {
        ProvisioningPlan? refusal = OsdRequestChecker.Check(goal.Osd, host);
        if (refusal is not null)
        {
            return refusal;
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

        if (IsAlreadyPrepared(goal, host, map))
        {
            return Pursue(new ActivateDisk(goal.Osd with { SizeBytes = null, Encrypt = null }));
        }

        OsdRequest osd = CreationPlanner.WithSize(goal.Osd with { Encrypt = ShouldEncrypt(goal.Osd, host, map) }, host);
        OsdRequest resolved = OsdRequestChecker.Resolve(osd, host);
        refusal = CheckBlank(osd, host, map)
            ?? CheckDirectory(goal, host, map)
            ?? CreationPlanner.CheckSize(osd)
            ?? OsdRequestChecker.CheckHost(resolved, host);
        if (refusal is not null)
        {
            return refusal;
        }

        if (goal.Replaces)
        {
            return PlanReplacement(goal, osd, host, map);
        }

        ProvisioningPlan creation = CreationPlanner.Begin(resolved, host, runsAsService: true);
        return creation with { Steps = [.. PlanRecoveryKey(osd, map), .. creation.Steps] };
    }

    public static ProvisioningPlan Plan(PrepareFreeDisks goal, HostState host)
    {
        OsdRequest osd = goal.Osd;
        if (osd.Paths.Any() || osd.SizeBytes is not null || osd.Id is not null)
        {
            return Refuse(
                ErrorCode.InvalidArgument,
                "--all selects the disks automatically and can be combined only with --encrypt, --address and --host"
            );
        }

        if (host.Map is not OsdMap map)
        {
            return NeedsMap;
        }

        HostDisk[] devices =
        [
            .. host.Disks.Where(static disk => disk.Type == DiskType.Device).DistinctBy(static disk => disk.Identity),
        ];
        IEnumerable<Goal> activations = DiskCopies
            .SelectOnePerOsd(devices.Where(disk => ShouldActivate(goal, disk, host, map)), host)
            .Select(disk => new ActivateDisk(osd with { Block = disk.Path, Encrypt = null }) { WasFound = true });
        IEnumerable<Goal> creations = devices
            .Where(disk => disk.IsFree || CanCreateAgain(disk, host))
            .Select(disk => new PrepareDisk(osd with { Block = disk.Path }));
        Goal[] goals = [.. activations, .. creations];

        // An earlier run of the same bootstrap command may have used all disks.
        bool isRepeated = goal.AdoptsExisting && host.Config!.ListOsds().Any();
        if (goals.Length == 0 && !isRepeated)
        {
            return Refuse(
                ErrorCode.NotFound,
                "this host has no available disks; run 'cairn-osd disks' to see how each disk is used"
            );
        }

        return Pursue(new IndependentGoals([.. goals]));
    }

    /// <summary>An interrupted creation with a DB device or a chosen ID needs the command with those options.</summary>
    private static bool CanCreateAgain(HostDisk disk, HostState host) =>
        host.FindIntent(disk) is { Disks.Length: 1, IdWasRequested: false };

    private static bool ShouldActivate(PrepareFreeDisks goal, HostDisk disk, HostState host, OsdMap map)
    {
        DiskOwner? owner = host.GetOwner(disk);
        if (owner is null || disk.Contents.Kind != ContentsKind.Store || !map.Contains(owner))
        {
            return false;
        }

        if (host.RunningOsds.Contains(owner.Id) || CanCreateAgain(disk, host))
        {
            return false;
        }

        return goal.AdoptsExisting || (map.HasNeverBeenUp(owner.Id) && host.Config!.HasSection($"osd.{owner.Id}"));
    }

    /// <summary>Whether the disk has the OSD that this command would have created in an earlier run.</summary>
    private static bool IsAlreadyPrepared(PrepareDisk goal, HostState host, OsdMap map)
    {
        OsdRequest osd = goal.Osd;
        HostDisk disk = host.GetDisk(osd.DataPath);
        DiskOwner? owner = host.GetOwner(disk);
        if (owner is null || disk.Contents.Kind != ContentsKind.Store || !map.Contains(owner))
        {
            return false;
        }

        bool hasOtherId = osd.Id is not null && osd.Id != owner.Id;
        bool hasOtherEncryption = osd.Encrypt is not null && osd.Encrypt != disk.Contents.IsEncrypted;
        bool hasOtherDb = osd.Db is not null && host.GetOwner(host.GetDisk(osd.Db)) != owner;
        if (hasOtherId || hasOtherEncryption || hasOtherDb)
        {
            return false;
        }

        // The disk of an OSD that has been up may be the one that is to be replaced.
        if (goal.Replaces && !map.HasNeverBeenUp(owner.Id))
        {
            return false;
        }

        return goal.AdoptsExisting || host.Config!.HasSection($"osd.{owner.Id}");
    }

    /// <summary>Decides by the request, then by the OSD's predecessor, and then by the cluster's default.</summary>
    private static bool ShouldEncrypt(OsdRequest osd, HostState host, OsdMap map)
    {
        if (osd.Encrypt is bool requested)
        {
            return requested;
        }

        bool hasEncryptedPredecessor = osd.Id is int id && host.Config!.IsEncryptedOsd(id);
        return hasEncryptedPredecessor || map.Encryption.EncryptNewOsds;
    }

    private static Step[] PlanRecoveryKey(OsdRequest osd, OsdMap map) =>
        osd.Encrypt == true && map.Encryption.RecoveryKey.IsEmpty ? [new Step.CreateRecoveryKey()] : [];

    private static ProvisioningPlan? CheckBlank(OsdRequest osd, HostState host, OsdMap map)
    {
        HostDisk? disk = osd
            .Paths.Select(host.GetDisk)
            .FirstOrDefault(d => !CreationPlanner.IsBlank(d, osd.Encrypt == true));
        if (disk is null)
        {
            return null;
        }

        bool isFormerOsd = host.GetOwner(disk) is DiskOwner owner && !map.Contains(owner);
        if (isFormerOsd && host.Pgs is null)
        {
            return NeedsPgs;
        }

        return Refuse(
            ErrorCode.NotEmpty,
            $"{disk.Path} is not empty: it {disk.Contents.Phrase}{AdviseOnUsedDisk(disk, host, map)}. Nothing was changed"
        );
    }

    /// <summary>Checks that an empty directory is on a disk, and is not the mount point of another OSD's disk.</summary>
    private static ProvisioningPlan? CheckDirectory(PrepareDisk goal, HostState host, OsdMap map)
    {
        if (goal.Osd.Directory is null)
        {
            return null;
        }

        HostDisk directory = host.GetDisk(goal.Osd.Directory);
        if (directory.Path.StartsWith("/dev/", StringComparison.Ordinal))
        {
            return Refuse(
                ErrorCode.WrongFileType,
                $"--data {directory.Path} would create a directory in /dev; for a device, check its name with "
                    + "'cairn-osd disks', and use --block"
            );
        }

        if (directory.IsInMemory)
        {
            return Refuse(
                ErrorCode.InvalidArgument,
                $"{directory.Path} is in memory, and would not survive a reboot; check that its disk is mounted"
            );
        }

        foreach (int id in directory.ConfiguredOsds)
        {
            // The new disk of a replacement may be mounted where the old one was.
            bool isReplaced = goal.Replaces && goal.Osd.Id == id;
            if (map.FindOsd(id) is { Destroyed: false } && !isReplaced)
            {
                return Refuse(
                    ErrorCode.AlreadyExists,
                    $"{directory.Path} is the directory of osd.{id}; mount its disk, or if that has failed, add "
                        + $"--replace {id}. If [osd.{id}] in {host.ConfigPath} describes an earlier OSD, delete that section"
                );
            }
        }

        return null;
    }

    private static string AdviseOnUsedDisk(HostDisk disk, HostState host, OsdMap map)
    {
        if (disk.Contents.Kind == ContentsKind.ZeroedLabel)
        {
            return $"; {DiskAdvice.ForZeroedLabel(disk)}";
        }

        DiskOwner? owner = host.GetOwner(disk);
        if (owner is null)
        {
            string cluster = disk.Contents.Owner is null ? "" : " of another cluster";
            return disk.Type == DiskType.Device
                ? $"{cluster}; check 'cairn-osd disks', and to wipe it, run 'cairn-zap-disk'"
                : $"{cluster}; use an empty directory";
        }

        if (!map.Contains(owner))
        {
            return $", which is no longer in the cluster; {DiskAdvice.ForFormerOsd(disk, host.Pgs!)}";
        }

        if (host.RunningOsds.Contains(owner.Id))
        {
            return ", which is running";
        }

        return "; to start that OSD, run 'cairn-bootstrap-osd --activate'";
    }

    /// <summary>Everything that could fail is checked first, because the old OSD cannot be brought back.</summary>
    /// <param name="osd">The request, with its encryption decided.</param>
    private static ProvisioningPlan PlanReplacement(PrepareDisk goal, OsdRequest osd, HostState host, OsdMap map)
    {
        int id = goal.Osd.Id!.Value;
        ProvisioningPlan? refusal = CheckReplacementDevices(goal.Osd, host) ?? CheckIsLocal(id, host, map);
        if (refusal is not null)
        {
            return refusal;
        }

        // From here on, the goal is only to fill the ID. An OSD that another command creates meanwhile is not replaced.
        PrepareDisk creation = goal with { Replaces = false };
        if (map.FindOsd(id) is { Destroyed: true })
        {
            return Pursue(creation);
        }

        return Do([.. PlanRecoveryKey(osd, map), new Step.DrainAndDestroyOsd(id)]).Then(creation);
    }

    private static ProvisioningPlan? CheckReplacementDevices(OsdRequest osd, HostState host)
    {
        foreach (HostDisk device in osd.Paths.Select(host.GetDisk).Where(static d => d.Type == DiskType.Device))
        {
            if (device.IsReadOnly || device.IsInUse || device.Bytes < MinReplacementBytes)
            {
                return Refuse(
                    ErrorCode.InvalidArgument,
                    $"cannot replace osd.{osd.Id}: {device.Path} is read-only, in use or smaller than 1 GiB. "
                        + "Nothing was changed"
                );
            }
        }

        return null;
    }

    /// <summary>A mistyped ID must not remove another host's OSD.</summary>
    private static ProvisioningPlan? CheckIsLocal(int id, HostState host, OsdMap map)
    {
        // An OSD whose disk has already been wiped has no section either.
        if (!host.Config!.HasSection($"osd.{id}"))
        {
            return Refuse(
                ErrorCode.OsdNotFound,
                $"cannot replace osd.{id}: {host.ConfigPath} has no [osd.{id}] section; "
                    + $"if the OSD was destroyed, run 'cairn-bootstrap-osd --id {id}' with its new disk to recreate it"
            );
        }

        OsdState? osd = map.FindOsd(id);
        if (osd is null)
        {
            return Refuse(ErrorCode.OsdNotFound, $"cannot replace osd.{id}: it is not in the cluster");
        }

        // The section may be left over from a removed OSD whose ID has since been reused on another host. An OSD that
        // has never been up has no data, and any address that the map has for it is its predecessor's.
        string? configured = host.Config.GetOption($"osd.{id}", "osd_addr");
        bool isComparable = configured is not null && osd.DataAddress.Length > 0 && !map.HasNeverBeenUp(id);
        if (isComparable && osd.DataAddress != configured)
        {
            return Refuse(
                ErrorCode.Refused,
                $"cannot replace osd.{id}: its address is now {osd.DataAddress}, not {configured}, "
                    + "so it is not this host's OSD"
            );
        }

        return null;
    }
}
