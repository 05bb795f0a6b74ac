using Cairn.Maps.Stats;

namespace Cairn.Provisioning.Disks;

/// <summary>Says what to do with a disk that cannot be used as it is, without advising the loss of needed data.</summary>
internal static class DiskAdvice
{
    /// <summary>Advises on the disk of an OSD that has been destroyed or removed.</summary>
    public static string ForFormerOsd(HostDisk disk, IEnumerable<PgStat> pgs)
    {
        string? need = WipePlanner.FindPossibleNeed(pgs);
        if (need is null)
        {
            return $"to wipe it, run 'cairn-zap-disk {disk.Path}'";
        }

        return $"keep it, because {need}; to export a PG from it, see 'Recover a PG from the disk of a former OSD' in "
            + "the disaster recovery guide";
    }

    /// <summary>Only a person knows whether the label was zeroed on purpose, so it is not restored automatically.</summary>
    public static string ForZeroedLabel(HostDisk disk)
    {
        string file = disk.Type == DiskType.Device ? disk.Path : $"{disk.Path}/block";
        return "unless that was done on purpose, restore the label from its second copy with "
            + $"'dd if=\"{file}\" of=\"{file}\" bs=4096 skip=8 count=1 conv=notrunc,fsync', and then activate the OSD";
    }
}
