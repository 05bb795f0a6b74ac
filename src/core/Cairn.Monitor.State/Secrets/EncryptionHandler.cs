using Cairn.Maps.Commands;
using Cairn.Maps.Wire;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Namespaces;
using Google.Protobuf;
using Setting = Cairn.Maps.Commands.EncryptionSet.ChangeOneofCase;

namespace Cairn.Monitor.State.Secrets;

/// <summary>Changes the cluster's encryption settings.</summary>
internal static class EncryptionHandler
{
    public static ChangeResult Set(Draft draft, EncryptionSet command) =>
        command.ChangeCase switch
        {
            Setting.Mode when command.Mode is ConnectionMode.Crc or ConnectionMode.Secure => Apply(
                draft,
                e => e.Mode = command.Mode,
                $"the connection mode is {FormatMode(command.Mode)}"
            ),
            Setting.EncryptNewOsds => RequireRecoveryKey(draft)
                ?? Apply(
                    draft,
                    e => e.EncryptNewOsds = command.EncryptNewOsds,
                    $"new OSDs are {(command.EncryptNewOsds ? "" : "not ")}encrypted"
                ),
            Setting.Rotate => RequireRecoveryKey(draft)
                ?? Apply(
                    draft,
                    e => e.KeyEpoch = draft.NextEpoch.Value,
                    $"{draft.Map.Encryption.EncryptedOsds.Count} OSD(s) are replacing their keys"
                ),
            Setting.RecoveryKey when !command.RecoveryKey.IsEmpty => SetRecoveryKey(
                draft,
                command.RecoveryKey,
                command.ReplacedKey
            ),
            Setting.ConfirmedRecoveryKey => RequireRecoveryKey(draft)
                ?? (
                    command.ConfirmedRecoveryKey == draft.Map.Encryption.RecoveryKey
                        ? Apply(
                            draft,
                            static e => e.RecoveryKeyConfirmed = true,
                            "this is the cluster's recovery key; keep no copy on its hosts"
                        )
                        : ChangeResult.Refused(ErrorCode.WrongKey, "this is not the cluster's current recovery key")
                ),
            _ => ChangeResult.Invalid("the command contains no valid encryption setting"),
        };

    /// <summary>Without a recovery key, a secret could not be backed up, and would be lost with the monitors.</summary>
    public static ChangeResult? RequireRecoveryKey(Draft draft) =>
        draft.Map.Encryption.RecoveryKey.IsEmpty
            ? ChangeResult.Refused(
                ErrorCode.RecoveryKeyRequired,
                "the cluster has no recovery key; run 'cairn encryption recovery-key create FILE' first"
            )
            : null;

    public static string FormatMode(ConnectionMode mode) => mode == ConnectionMode.Crc ? "crc" : "secure";

    // The disk keys are sealed for the previous recovery key, so they are replaced too.
    private static ChangeResult SetRecoveryKey(Draft draft, ByteString key, ByteString replaced) =>
        key == draft.Map.Encryption.RecoveryKey
            ? !replaced.IsEmpty
                ? ChangeResult.Exists("the recovery key was not replaced, because this is the current one")
                : ChangeResult.Ok("this already is the cluster's recovery key")
            : draft.Map.Encryption.RecoveryKey != replaced
                ? ChangeResult.Exists(
                    replaced.IsEmpty
                        ? "the cluster already has a recovery key; to replace it, pass --replace, and keep the old key for existing backups"
                        : "the recovery key was not replaced, because another command has just replaced it"
                )
                : Apply(
                    draft,
                    e => (e.RecoveryKey, e.RecoveryKeyConfirmed, e.KeyEpoch) = (key, false, draft.NextEpoch.Value),
                    "created the recovery key; store it outside the cluster, and run 'cairn encryption recovery-key confirm' with that copy"
                        + (
                            replaced.IsEmpty
                                ? ""
                                : ". Keep the old key until 'cairn health' reports no pending rotation, and for existing backups"
                        )
                );

    private static ChangeResult Apply(Draft draft, Action<EncryptionPolicy> change, string message)
    {
        draft.Map = draft.Map.WithEncryption(change);
        return ChangeResult.Ok(message);
    }
}
