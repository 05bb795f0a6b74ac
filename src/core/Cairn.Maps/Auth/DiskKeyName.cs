using System.Globalization;

namespace Cairn.Maps.Auth;

/// <summary>The name of the secret that unlocks an OSD's devices: luks/UUID/EPOCH.</summary>
/// <param name="Osd">The OSD's UUID. Unlike its ID, that is not reused for a replacement.</param>
/// <param name="Epoch">The value of <c>EncryptionPolicy.key_epoch</c> for which the key was generated.</param>
public readonly record struct DiskKeyName(Guid Osd, uint Epoch)
{
    /// <returns>Null if this is not the name of a disk key.</returns>
    public static DiskKeyName? Parse(string name)
    {
        if (name.Split('/') is not ["luks", string uuidText, string epochText])
        {
            return null;
        }

        if (!Guid.TryParse(uuidText, out Guid uuid))
        {
            return null;
        }

        if (!uint.TryParse(epochText, CultureInfo.InvariantCulture, out uint epoch))
        {
            return null;
        }

        // A UUID or a number can be spelled in several ways, and only the canonical spelling names the key.
        var parsed = new DiskKeyName(uuid, epoch);
        return parsed.ToString() == name ? parsed : null;
    }

    /// <inheritdoc/>
    public override string ToString() => string.Create(CultureInfo.InvariantCulture, $"luks/{Osd}/{Epoch}");
}
