using Cairn.Volumes;

namespace Cairn.Nbd.Serving;

/// <summary>
/// Ties the disk of a virtual machine to one volume, whether it is a block device or an NBD export. Names can pass to
/// other volumes and guests, so only the serial in the machine's own configuration shows which volume it has been using.
/// </summary>
internal static class SerialCheck
{
    /// <summary>Throws unless a volume that has been found by its name is the one that the guest means.</summary>
    /// <param name="serial">The <see cref="VolumeInfo.Serial"/> that the guest expects, or null.</param>
    /// <param name="isIncoming">Whether the guest is already running, and is migrating to this server.</param>
    public static void Require(VolumeInfo found, string? serial, bool isIncoming)
    {
        if (serial is null && isIncoming)
        {
            throw new VolumeException(
                ErrorCode.InvalidArgument,
                $"cannot receive the virtual machine: its disk {found} has no Cairn serial (<serial>, --serial or "
                    + "':serial='). Use the serial with which the source was started, or restart the source with one"
            );
        }

        // The message omits the right serial, because copying that into a migration would defeat the check.
        if (serial is not null && serial != found.Serial)
        {
            throw new VolumeNotFoundException(
                $"volume {found} does not have the serial {serial}. If the expected volume has been renamed, "
                    + $"restore its name. To use {found} instead, stop the virtual machine, "
                    + $"and give it the serial from 'cairn volume info {found}'",
                ErrorCode.VolumeNotFound
            );
        }
    }
}
