using Cairn.Backups.Conversion;
using Cairn.Control;

namespace Cairn.Backups;

/// <summary>
/// The credentials and the key of a target. Its record contains them sealed, so reading the pool reveals none.
/// </summary>
internal static class TargetSealing
{
    /// <summary>Whether there is nothing to seal, as for a directory that is not encrypted.</summary>
    public static bool IsEmpty(TargetSecrets secrets) => secrets.CalculateSize() == 0;

    public static bool IsEncrypted(TargetRecord target) => target.IsEncrypted || target.HasPlainKey;

    /// <summary>Stores secrets in a record, whose location must not change afterward.</summary>
    public static void Seal(string name, TargetRecord target, TargetSecrets secrets, ServiceKey key)
    {
        byte[] sealedSecrets = key.Seal(secrets.ToByteArray(), GetContext(name, target));
        target.SealedSecrets = ByteString.CopyFrom(sealedSecrets);
        target.IsEncrypted = secrets.HasKey;
    }

    /// <summary>Returns the secrets of a record, or null if they are unreadable.</summary>
    public static async Task<TargetSecrets?> TryReadAsync(
        string name,
        TargetRecord target,
        ServiceKeyring keyring,
        CancellationToken token
    )
    {
        TargetSecrets? secrets = await TryUnsealAsync(name, target, keyring, token);

        // A target that is listed as encrypted must never be written in plain text.
        bool lacksKey = IsEncrypted(target) && secrets is { HasKey: false };
        return lacksKey ? null : secrets;
    }

    private static async Task<TargetSecrets?> TryUnsealAsync(
        string name,
        TargetRecord target,
        ServiceKeyring keyring,
        CancellationToken token
    )
    {
        // The record either has no secrets, or is from release 0.1 and has not been converted yet.
        if (target.SealedSecrets.IsEmpty)
        {
            return PlainTargets.GetSecrets(target);
        }

        byte[]? secrets = await keyring.TryUnsealAsync(target.SealedSecrets.Memory, GetContext(name, target), token);
        return secrets is null ? null : TargetSecrets.Parser.ParseFrom(secrets);
    }

    private static string GetContext(string name, TargetRecord target) => $"target {name} at {target.Url}";
}
