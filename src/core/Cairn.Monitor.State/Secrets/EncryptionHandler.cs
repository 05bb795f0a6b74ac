using Cairn.Maps.Commands;
using Cairn.Maps.Wire;
using Cairn.Monitor.State.Applying;
using Google.Protobuf;
using Setting = Cairn.Maps.Commands.EncryptionSet.ChangeOneofCase;

namespace Cairn.Monitor.State.Secrets;

/// <summary>Changes the cluster's encryption settings.</summary>
internal static class EncryptionHandler
{
    public static ChangeResult Set(Draft draft, EncryptionSet command) =>
        command.ChangeCase switch
        {
            Setting.Mode => SetMode(draft, command.Mode),
            Setting.EncryptNewOsds => RequireRecoveryKey(draft) ?? SetEncryptNewOsds(draft, command),
            Setting.Rotate => RequireRecoveryKey(draft) ?? RotateDiskKeys(draft),
            Setting.RecoveryKey => SetRecoveryKey(draft, command.RecoveryKey, command.ReplacedKey),
            Setting.ConfirmedRecoveryKey => RequireRecoveryKey(draft) ?? ConfirmRecoveryKey(draft, command),
            _ => RefuseInvalidSetting(),
        };

    /// <summary>Without a recovery key, a secret could not be backed up, and would be lost with the monitors.</summary>
    /// <returns>The refusal, or null if the cluster has a recovery key.</returns>
    public static ChangeResult? RequireRecoveryKey(Draft draft)
    {
        if (!draft.Map.Encryption.RecoveryKey.IsEmpty)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.RecoveryKeyRequired,
            "the cluster has no recovery key; run 'cairn encryption recovery-key create FILE' first"
        );
    }

    public static string FormatMode(ConnectionMode mode) => mode == ConnectionMode.Crc ? "crc" : "secure";

    private static ChangeResult SetMode(Draft draft, ConnectionMode mode)
    {
        if (mode is not (ConnectionMode.Crc or ConnectionMode.Secure))
        {
            return RefuseInvalidSetting();
        }

        draft.Map = draft.Map.WithEncryption(policy => policy.Mode = mode);
        return ChangeResult.Ok($"the connection mode is {FormatMode(mode)}");
    }

    private static ChangeResult SetEncryptNewOsds(Draft draft, EncryptionSet command)
    {
        draft.Map = draft.Map.WithEncryption(policy => policy.EncryptNewOsds = command.EncryptNewOsds);
        return ChangeResult.Ok(command.EncryptNewOsds ? "new OSDs are encrypted" : "new OSDs are not encrypted");
    }

    private static ChangeResult RotateDiskKeys(Draft draft)
    {
        draft.Map = draft.Map.WithEncryption(policy => policy.KeyEpoch = draft.NextEpoch.Value);
        return ChangeResult.Ok($"{draft.Map.Encryption.EncryptedOsds.Count} OSD(s) are replacing their keys");
    }

    /// <summary>Sets the recovery key, if the current one is the key that the caller expects to replace.</summary>
    /// <param name="key">The new key.</param>
    /// <param name="replaced">
    /// The key that the caller expects to replace, or empty if it is creating the first one.
    /// </param>
    private static ChangeResult SetRecoveryKey(Draft draft, ByteString key, ByteString replaced)
    {
        if (key.IsEmpty)
        {
            return RefuseInvalidSetting();
        }

        ByteString current = draft.Map.Encryption.RecoveryKey;
        bool isReplacement = !replaced.IsEmpty;

        // Creating the same key again is a harmless retry, but replacing a key with itself is an error.
        if (key == current)
        {
            return isReplacement
                ? ChangeResult.Exists("the recovery key was not replaced, because this is the current one")
                : ChangeResult.Ok("this already is the cluster's recovery key");
        }

        if (!isReplacement && !current.IsEmpty)
        {
            return ChangeResult.Exists(
                "the cluster already has a recovery key; to replace it, pass --replace, "
                    + "and keep the old key for existing backups"
            );
        }

        // When the first key is created, both are empty.
        if (current != replaced)
        {
            return ChangeResult.Exists(
                "the recovery key was not replaced, because another command has just replaced it"
            );
        }

        return StoreRecoveryKey(draft, key, isReplacement);
    }

    /// <summary>Stores a recovery key as unconfirmed, and starts a rotation of the disk keys.</summary>
    private static ChangeResult StoreRecoveryKey(Draft draft, ByteString key, bool isReplacement)
    {
        draft.Map = draft.Map.WithEncryption(policy =>
        {
            policy.RecoveryKey = key;
            policy.RecoveryKeyConfirmed = false;

            // Raising KeyEpoch makes all existing disk keys outdated, which starts their rotation. They must be
            // replaced because they are sealed for the previous recovery key.
            policy.KeyEpoch = draft.NextEpoch.Value;
        });

        string message =
            "created the recovery key; store it outside the cluster, "
            + "and run 'cairn encryption recovery-key confirm' with that copy";
        if (isReplacement)
        {
            message += ". Keep the old key until 'cairn health' reports no pending rotation, and for existing backups";
        }

        return ChangeResult.Ok(message);
    }

    private static ChangeResult ConfirmRecoveryKey(Draft draft, EncryptionSet command)
    {
        if (command.ConfirmedRecoveryKey != draft.Map.Encryption.RecoveryKey)
        {
            return ChangeResult.Refused(ErrorCode.WrongKey, "this is not the cluster's current recovery key");
        }

        draft.Map = draft.Map.WithEncryption(static policy => policy.RecoveryKeyConfirmed = true);
        return ChangeResult.Ok("this is the cluster's recovery key; keep no copy on its hosts");
    }

    private static ChangeResult RefuseInvalidSetting() =>
        ChangeResult.Invalid("the command contains no valid encryption setting");
}
