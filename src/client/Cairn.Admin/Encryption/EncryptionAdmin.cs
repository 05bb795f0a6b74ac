using Cairn.Admin.Connection;
using Cairn.Admin.Files;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Wire;
using Cairn.Security;
using Google.Protobuf;

namespace Cairn.Admin.Encryption;

/// <summary>Manages the encryption of network traffic and of OSDs, and the recovery key.</summary>
public sealed class EncryptionAdmin
{
    private readonly MonitorConnection _monitors;

    internal EncryptionAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>Gets the encryption settings.</summary>
    public Task<EncryptionStatus> GetStatusAsync(CancellationToken cancellationToken = default) =>
        _monitors.ReadMapAsync(
            map => new EncryptionStatus(
                GetMode(_monitors, map),
                map.Encryption.RecoveryKey.IsEmpty ? "none"
                    : map.Encryption.RecoveryKeyConfirmed ? "confirmed"
                    : "unconfirmed",
                map.Encryption.RecoveryKey.IsEmpty ? null : RecoveryKey.GetFingerprint(map.Encryption.RecoveryKey),
                map.Encryption.EncryptNewOsds,
                [.. map.Encryption.EncryptedOsds],
                [
                    .. map.GetOsdIds()
                        .Where(o => !map.GetOsd(o)!.Destroyed)
                        .Select(static o => o.Value)
                        .Except(map.Encryption.EncryptedOsds),
                ]
            ),
            cancellationToken
        );

    /// <summary>
    /// Changes the mode of all data connections while the cluster runs, and returns when all running OSDs use it.
    /// </summary>
    /// <param name="isSecure">True for <c>secure</c>, false for <c>crc</c>.</param>
    /// <exception cref="AdminException">An OSD did not acknowledge the change.</exception>
    public async Task<CommandOutcome> SetModeAsync(bool isSecure, CancellationToken cancellationToken = default)
    {
        CommandOutcome set = await SetAsync(
            new() { Mode = isSecure ? ConnectionMode.Secure : ConnectionMode.Crc },
            cancellationToken
        );
        using OsdAdminClients osds = new(_monitors);
        IReadOnlyList<OsdId> unconfirmed = await new EpochWaiter(_monitors, osds).WaitAsync(
            new Epoch(set.Epoch),
            cancellationToken
        );
        return unconfirmed.Count == 0
            ? set
            : throw new AdminException(
                ErrorCode.OutcomeUnknown,
                $"{set.Message}, but {string.Join(", ", unconfirmed)} did not acknowledge the change; run this command again"
            );
    }

    /// <summary>
    /// Sets whether <c>cairn-bootstrap-osd</c> encrypts new OSDs by default. This requires a recovery key.
    /// </summary>
    public Task<CommandOutcome> SetDefaultAsync(bool encryptsNewOsds, CancellationToken cancellationToken = default) =>
        SetAsync(new() { EncryptNewOsds = encryptsNewOsds }, cancellationToken);

    /// <summary>
    /// Makes every encrypted OSD replace its disk key. Cluster health lists those that have not finished.
    /// </summary>
    public Task<CommandOutcome> RotateKeysAsync(CancellationToken cancellationToken = default) =>
        SetAsync(new() { Rotate = true }, cancellationToken);

    /// <summary>Creates the cluster's recovery key. Only its public half is sent to the monitors.</summary>
    /// <param name="path">
    /// The file for the key. If it exists, or is "-" for standard input, its key is used, so that an interrupted call
    /// can be repeated.
    /// </param>
    /// <param name="replace">
    /// Whether to replace an existing recovery key, which also rotates all disk keys. The file must be new.
    /// </param>
    public async Task<CommandOutcome> CreateRecoveryKeyAsync(
        string path,
        bool replace = false,
        CancellationToken cancellationToken = default
    )
    {
        FileModeInfo? existing = path == "-" ? null : FileModeInfo.FromPath(path);
        if (existing is { } file && (replace || !file.IsRegularFile))
        {
            throw file.IsRegularFile
                ? new AdminException(
                    ErrorCode.AlreadyExists,
                    $"{path} exists, and may hold an old key; specify a new file"
                )
                : new AdminException(
                    ErrorCode.InvalidArgument,
                    $"{path} is not a regular file, so the key could not be stored durably"
                );
        }

        ByteString replaced = replace
            ? (await _monitors.GetMapAsync(cancellationToken)).Encryption.RecoveryKey
            : ByteString.Empty;

        // The key is on disk before anything is sealed for it, and stays there unless the monitors have certainly
        // refused it.
        bool isNew = path != "-" && existing is null;
        using RecoveryKey key = isNew ? RecoveryKey.Generate() : RecoveryKey.Read(path);
        if (isNew)
        {
            PemFile.Write(path, FileMode.CreateNew, key.ToPem(), isSecret: true);
        }

        EncryptionSet set = new() { RecoveryKey = key.PublicKey, ReplacedKey = replaced };
        CommandResult result = await _monitors.SubmitAsync(new() { EncryptionSet = set }, cancellationToken);
        if (result.Status != CommandStatus.Ok && isNew)
        {
            File.Delete(path);
        }

        return result.Status == CommandStatus.Ok
            ? CommandOutcome.From(result)
            : throw new AdminException(result.Code, result.Message);
    }

    /// <summary>Checks a stored copy of the recovery key, and records that it exists.</summary>
    /// <param name="path">The file with the copy, or "-" for standard input.</param>
    /// <exception cref="AdminException">It is not the cluster's current recovery key.</exception>
    public async Task<CommandOutcome> ConfirmRecoveryKeyAsync(
        string path,
        CancellationToken cancellationToken = default
    )
    {
        using RecoveryKey key = RecoveryKey.Read(path);
        return await SetAsync(new() { ConfirmedRecoveryKey = key.PublicKey }, cancellationToken);
    }

    /// <summary>Returns the value of <c>ms_mode</c> that is in effect.</summary>
    internal static string GetMode(MonitorConnection monitors, OsdMap map) =>
        map.Encryption.Mode switch
        {
            ConnectionMode.Unspecified => monitors.Config.GetText("ms_mode"),
            ConnectionMode.Crc => "crc",
            _ => "secure",
        };

    private Task<CommandOutcome> SetAsync(EncryptionSet set, CancellationToken cancellationToken) =>
        _monitors.ApplyAsync(new() { EncryptionSet = set }, cancellationToken);
}

/// <summary>A cluster's encryption settings.</summary>
/// <param name="Mode">
/// The mode of data connections, "crc" or "secure". Until one has been set, it is this host's <c>ms_mode</c>.
/// </param>
/// <param name="RecoveryKey">"none", "unconfirmed" or "confirmed".</param>
/// <param name="RecoveryKeyFingerprint">
/// The first 16 hex digits of the SHA-256 of the public key in DER, or null if there is none.
/// </param>
/// <param name="EncryptNewOsds">Whether new OSDs are encrypted by default.</param>
/// <param name="EncryptedOsds">The IDs of the encrypted OSDs.</param>
/// <param name="UnencryptedOsds">The IDs of the other OSDs.</param>
public sealed record EncryptionStatus(
    string Mode,
    string RecoveryKey,
    string? RecoveryKeyFingerprint,
    bool EncryptNewOsds,
    IReadOnlyList<int> EncryptedOsds,
    IReadOnlyList<int> UnencryptedOsds
);
