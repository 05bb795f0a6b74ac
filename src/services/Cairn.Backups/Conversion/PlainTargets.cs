using Cairn.Control;

namespace Cairn.Backups.Conversion;

/// <summary>Seals the credentials and keys that release 0.1 stored in plain text.</summary>
internal static class PlainTargets
{
    public static bool IsPlain(TargetRecord target) => !TargetSealing.IsEmpty(GetSecrets(target));

    /// <summary>Returns the plain secrets of a record. They are empty unless release 0.1 wrote it.</summary>
    public static TargetSecrets GetSecrets(TargetRecord target)
    {
        TargetSecrets secrets = new() { AccessKey = target.PlainAccessKey, SecretKey = target.PlainSecretKey };
        if (target.HasPlainKey)
        {
            secrets.Key = target.PlainKey;
        }

        return secrets;
    }

    /// <summary>Replaces all plain secrets in a configuration with sealed ones.</summary>
    public static void Convert(BackupConfig config, ServiceKey key)
    {
        foreach ((string name, TargetRecord target) in config.Targets)
        {
            if (IsPlain(target))
            {
                TargetSealing.Seal(name, target, GetSecrets(target), key);
                target.PlainAccessKey = "";
                target.PlainSecretKey = "";
                target.ClearPlainKey();
            }
        }
    }
}
