using Cairn.Maps.Auth;
using Cairn.Maps.Wire;

namespace Cairn.Maps;

public sealed partial record OsdMap
{
    private static readonly EncryptionPolicy DefaultEncryption = new();

    /// <summary>The encryption settings. The object is shared, and must not be modified.</summary>
    public EncryptionPolicy Encryption => Revocations.Encryption ?? DefaultEncryption;

    /// <summary>Returns this map with changed encryption settings.</summary>
    public OsdMap WithEncryption(Action<EncryptionPolicy> change)
    {
        EncryptionPolicy changed = Encryption.Clone();
        change(changed);
        if (changed.Equals(Encryption))
        {
            return this;
        }

        RevocationList revocations = Revocations with { Encryption = changed };
        return this with { Revocations = revocations };
    }
}
