using Cairn.Nbd.Protocol;

namespace Cairn.Nbd.Devices;

/// <summary>What the kernel is told of a new device.</summary>
internal sealed record DeviceSetup(string Backend, long Size, bool IsReadOnly)
{
    /// <summary>The block size that virtual machines see, so that their partitions and the like are found here too.</summary>
    public const int BlockBytes = 512;

    /// <summary>Without FLUSH and FUA the kernel knows that there is no cache to be flushed, and does not ask for it.</summary>
    public ExportFlags Flags => ExportFlags.HasFlags | ExportFlags.SendTrim | (IsReadOnly ? ExportFlags.ReadOnly : 0);
}
