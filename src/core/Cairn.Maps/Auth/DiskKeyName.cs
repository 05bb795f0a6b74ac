using System.Globalization;

namespace Cairn.Maps.Auth;

/// <summary>The name of the secret that unlocks an OSD's devices: luks/UUID/EPOCH.</summary>
/// <param name="Osd">The OSD's UUID. Unlike its ID, that is not reused for a replacement.</param>
/// <param name="Epoch">The value of <c>EncryptionPolicy.key_epoch</c> for which the key was generated.</param>
public readonly record struct DiskKeyName(Guid Osd, uint Epoch)
{
    /// <returns>Null if this is not the name of a disk key.</returns>
    public static DiskKeyName? Parse(string name) =>
        name.Split('/') is ["luks", var osd, var epoch]
        && Guid.TryParse(osd, out Guid uuid)
        && uint.TryParse(epoch, CultureInfo.InvariantCulture, out uint number)
        && new DiskKeyName(uuid, number) is var parsed
        && $"{parsed}" == name
            ? parsed
            : null;

    /// <inheritdoc/>
    public override string ToString() => string.Create(CultureInfo.InvariantCulture, $"luks/{Osd}/{Epoch}");
}
