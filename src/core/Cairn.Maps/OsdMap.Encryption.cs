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
        return changed.Equals(Encryption)
            ? this
            : this with
            {
                Revocations = Revocations with { Encryption = changed },
            };
    }
}
