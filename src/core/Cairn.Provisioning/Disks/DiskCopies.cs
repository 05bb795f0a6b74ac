using Cairn.Provisioning.Hosts;
using static Cairn.Provisioning.ProvisioningPlan;

namespace Cairn.Provisioning.Disks;

/// <summary>
/// Decides between disks that have the same OSD, as after an administrator has copied one. An OSD that starts on an
/// outdated copy loses acknowledged writes. Each check returns a refusal, or null.
/// </summary>
internal static class DiskCopies
{
    private const string StableNames = "/dev/disk/by-id/";

    /// <summary>Returns one disk for each OSD: the configured one, or else any, which the checks may refuse.</summary>
    public static IEnumerable<HostDisk> SelectOnePerOsd(IEnumerable<HostDisk> disks, HostState host) =>
        disks
            .GroupBy(static disk => (disk.Contents.Owner, disk.Contents.Kind))
            .Select(copies => copies.FirstOrDefault(IsConfigured) ?? copies.First(disk => !IsBeneathCopy(disk, host)));

    /// <summary>Lists the other disks that have the same part of the same OSD.</summary>
    public static HostDisk[] FindOthers(HostDisk disk, HostState host) =>
        [.. ListCopies(disk, host).Where(copy => !IsBeneathCopy(copy, host)).DistinctBy(static copy => copy.Identity)];

    public static ProvisioningPlan? CheckIsNewest(HostDisk disk, HostState host)
    {
        HostDisk? newest = FindOthers(disk, host).MaxBy(static copy => copy.LastSequence);
        bool isOutdated = newest?.LastSequence > disk.LastSequence;
        if (!isOutdated)
        {
            return null;
        }

        return Refuse(
            ErrorCode.StoreMismatch,
            $"cannot activate osd.{disk.Contents.Owner!.Id}: {Describe(disk)} is an older copy of {Describe(newest!)}, "
                + $"and would lose writes; activate the OSD with {GetOption(newest!)} {newest!.Path} instead"
        );
    }

    /// <summary>Checks that a disk which the administrator has not named is the only candidate, or the configured one.</summary>
    public static ProvisioningPlan? CheckIsUnambiguous(HostDisk disk, HostState host)
    {
        HostDisk[] others = FindOthers(disk, host);
        if (others.Length == 0 || IsConfigured(disk))
        {
            return null;
        }

        string names = string.Join(" and ", others.Prepend(disk).Select(Describe));
        return Refuse(
            ErrorCode.StoreMismatch,
            $"cannot activate osd.{disk.Contents.Owner!.Id}: {names} each contain {disk.Contents.Description}, and an "
                + $"older copy would lose writes; name the one that the OSD used last with {GetOption(disk)}"
        );
    }

    /// <summary>
    /// Checks that a data disk which the administrator has not named does not take the place of one that is missing. A
    /// reboot explains a new name only for a device that has no stable one.
    /// </summary>
    public static ProvisioningPlan? CheckOriginalIsNotMissing(HostDisk disk, HostState host)
    {
        int id = disk.Contents.Owner!.Id;
        string? configured = FindStableLocation(id, host.Config!);
        if (configured is null || IsConfigured(disk))
        {
            return null;
        }

        // Another OSD in the configured place shows that the disks have been exchanged.
        if (host.Disks.Any(other => other.StablePath == configured && other.Contents.Owner is not null))
        {
            return null;
        }

        return Refuse(
            ErrorCode.StoreNotFound,
            $"cannot activate osd.{id}: its store in {configured} was not found, and {disk.Path} may be an older copy, "
                + $"which would lose writes; connect or mount the disk, or if it has moved, add {GetOption(disk)} {disk.Path}"
        );
    }

    public static bool IsConfigured(HostDisk disk) => disk.ConfiguredOsds.Contains(disk.Contents.Owner!.Id);

    /// <summary>Returns where an OSD's section says that its data is, unless a reboot can change that name.</summary>
    private static string? FindStableLocation(int id, ConfigText config)
    {
        string section = $"osd.{id}";
        string? device = config.GetOption(section, "osd_luks_block") ?? config.GetOption(section, "osd_store_block");
        if (string.IsNullOrEmpty(device))
        {
            return config.GetOption(section, "osd_data");
        }

        return device.StartsWith(StableNames, StringComparison.Ordinal) ? device : null;
    }

    private static IEnumerable<HostDisk> ListCopies(HostDisk disk, HostState host) =>
        host.Disks.Where(other =>
            other.Identity != disk.Identity
            && other.Contents.Owner == disk.Contents.Owner
            && other.Contents.Kind == disk.Contents.Kind
        );

    /// <summary>A path of a multipath device, or a member of a mirror, shows the store of the device above it.</summary>
    private static bool IsBeneathCopy(HostDisk disk, HostState host) =>
        ListCopies(disk, host).Any(copy => disk.Holders.Contains(copy.Identity));

    private static string Describe(HostDisk disk) =>
        disk.LastSequence is ulong sequence ? $"{disk.Path} (last transaction {sequence})" : disk.Path;

    private static string GetOption(HostDisk disk)
    {
        if (disk.Contents.Kind == ContentsKind.Db)
        {
            return "--db";
        }

        return disk.Type == DiskType.Device ? "--block" : "--data";
    }
}
