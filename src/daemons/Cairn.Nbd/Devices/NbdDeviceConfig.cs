using Cairn.Nbd.Protocol;

namespace Cairn.Nbd.Devices;

/// <summary>The parameters that are passed to the kernel for a new device.</summary>
internal sealed record NbdDeviceConfig(string Backend, long Size, bool IsReadOnly)
{
    /// <summary>
    /// The block size that virtual machines see, so that their partition tables are also recognized on this host.
    /// </summary>
    public const int BlockBytes = 512;

    /// <summary>
    /// Without FLUSH and FUA, the kernel knows that there is no write cache and does not request flushes.
    /// </summary>
    public ExportFlags Flags => ExportFlags.HasFlags | ExportFlags.SendTrim | (IsReadOnly ? ExportFlags.ReadOnly : 0);
}
