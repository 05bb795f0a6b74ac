using Cairn.Admin.Connection;
using Cairn.Admin.S3;
using Cairn.Admin.Volumes;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Wire;
using Cairn.Security;
using Cairn.Transfer;
using Google.Protobuf;

namespace Cairn.Admin.Encryption;

/// <summary>Manages the encryption of network traffic and of OSDs, and the recovery key.</summary>
public sealed class EncryptionAdmin
{
    private const string StandardInput = "-";

    private readonly MonitorConnection _monitors;

    internal EncryptionAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>Gets the encryption settings.</summary>
    public Task<EncryptionStatus> GetStatusAsync(CancellationToken cancellationToken = default) =>
        _monitors.ReadMapAsync(ToStatus, cancellationToken);

    /// <summary>
    /// Changes the mode of all data connections while the cluster runs, and returns when all running OSDs use it.
    /// </summary>
    /// <param name="isSecure">True for <c>secure</c>, false for <c>crc</c>.</param>
    /// <exception cref="AdminException">An OSD did not acknowledge the change.</exception>
    public async Task<CommandOutcome> SetModeAsync(bool isSecure, CancellationToken cancellationToken = default)
    {
        ConnectionMode mode = isSecure ? ConnectionMode.Secure : ConnectionMode.Crc;
        CommandOutcome outcome = await SetAsync(new() { Mode = mode }, cancellationToken);

        using OsdAdminClients osds = new(_monitors);
        EpochWaiter waiter = new(_monitors, osds);
        IReadOnlyList<OsdId> unconfirmed = await waiter.WaitAsync(new Epoch(outcome.Epoch), cancellationToken);
        if (unconfirmed.Count > 0)
        {
            throw new AdminException(
                ErrorCode.OutcomeUnknown,
                $"{outcome.Message}, but {string.Join(", ", unconfirmed)} did not acknowledge the change; "
                    + "run this command again"
            );
        }

        return outcome;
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
        FileModeInfo? existingFile = path == StandardInput ? null : FileModeInfo.FromPath(path);
        if (existingFile is not null)
        {
            ThrowIfKeyFileIsUnusable(path, existingFile.Value, replace);
        }

        // A replacement names the present key, so that the monitors refuse it if that key has changed meanwhile.
        ByteString replacedKey = replace ? await GetPresentRecoveryKeyAsync(cancellationToken) : ByteString.Empty;

        // A new key is saved before the monitors receive it, so that nothing is ever encrypted for a key that is lost.
        bool createsKeyFile = path != StandardInput && existingFile is null;
        using RecoveryKey key = createsKeyFile ? RecoveryKey.Generate() : RecoveryKey.Read(path);
        if (createsKeyFile)
        {
            PemFile.Write(path, FileMode.CreateNew, key.ToPem(), isSecret: true);
        }

        EncryptionSet set = new() { RecoveryKey = key.PublicKey, ReplacedKey = replacedKey };
        CommandResult result = await _monitors.SubmitAsync(new() { EncryptionSet = set }, cancellationToken);
        if (result.Status == CommandStatus.Ok)
        {
            return CommandOutcome.From(result);
        }

        // The monitors have refused the key, so a file that this call has created is useless.
        if (createsKeyFile)
        {
            File.Delete(path);
        }

        throw new AdminException(result.Code, result.Message);
    }

    private async Task<ByteString> GetPresentRecoveryKeyAsync(CancellationToken cancellationToken)
    {
        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        return map.Encryption.RecoveryKey;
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

    /// <summary>
    /// Checks all S3 access keys and buckets, and all backup targets and policies, and adopts those of release 0.1. If
    /// all records of a service are in effect, health stops reporting that its key was lost or that it was locked out.
    /// This requires the mon capability <c>allow *</c>.
    /// </summary>
    /// <returns>The records that have to be approved or entered again.</returns>
    /// <exception cref="AdminException">A service has been set up, but its pool is missing.</exception>
    public async Task<IReadOnlyList<LostSecret>> CheckSecretsAsync(CancellationToken cancellationToken = default)
    {
        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        foreach (ServiceKeyOwner owner in ServiceKeyOwner.All)
        {
            ThrowIfPoolIsMissing(map, owner);
        }

        IReadOnlyList<LostSecret> accessKeys = await new S3Admin(_monitors).CheckSecretsAsync(cancellationToken);
        if (accessKeys.Count == 0)
        {
            await ClearLossAsync(ServiceKeyOwner.S3, map, cancellationToken);
        }

        IReadOnlyList<LostSecret> targets = await new BackupAdmin(_monitors).CheckSecretsAsync(cancellationToken);
        if (targets.Count == 0)
        {
            await ClearLossAsync(ServiceKeyOwner.Backup, map, cancellationToken);
        }

        return [.. accessKeys, .. targets];
    }

    /// <summary>A pool that was renamed still has its secrets, so its absence does not prove them readable.</summary>
    private static void ThrowIfPoolIsMissing(OsdMap map, ServiceKeyOwner owner)
    {
        bool hasPool = map.Pools.Values.Any(pool => pool.Name == owner.Pool);
        if (!hasPool && map.Auth.ContainsKey(owner.Client))
        {
            throw new AdminException(
                ErrorCode.PoolNotFound,
                $"{owner.Client} exists, but the pool {owner.Pool} with {owner.Secrets} does not; if it was renamed, "
                    + $"run 'cairn pool rename NAME {owner.Pool}', and if the service is not needed anymore, "
                    + $"run 'cairn auth rm {owner.Client}'"
            );
        }
    }

    /// <param name="map">The map from before the check.</param>
    private async Task ClearLossAsync(ServiceKeyOwner owner, OsdMap map, CancellationToken token)
    {
        CatalogTrust? trust = owner.FindTrust(map);
        if (map.Encryption.LostServiceKeys.Contains(owner.Name) || trust?.IsUnderReview == true)
        {
            ServiceKeyClearLoss clear = new() { Owner = owner.Name, LockoutId = trust?.LockoutId ?? 0 };
            await _monitors.ApplyAsync(new() { ServiceKeyClearLoss = clear }, token);
        }
    }

    private static string GetRecoveryKeyState(OsdMap map)
    {
        if (map.Encryption.RecoveryKey.IsEmpty)
        {
            return "none";
        }

        return map.Encryption.RecoveryKeyConfirmed ? "confirmed" : "unconfirmed";
    }

    /// <summary>Checks that the key in an existing file may become the recovery key.</summary>
    private static void ThrowIfKeyFileIsUnusable(string path, FileModeInfo file, bool isReplacement)
    {
        if (!file.IsRegularFile)
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                $"{path} is not a regular file, so the key could not be stored durably"
            );
        }

        if (isReplacement)
        {
            throw new AdminException(
                ErrorCode.AlreadyExists,
                $"{path} exists, and may hold an old key; specify a new file"
            );
        }
    }

    private EncryptionStatus ToStatus(OsdMap map)
    {
        string mode = _monitors.GetConnectionMode(map);
        ByteString recoveryKey = map.Encryption.RecoveryKey;
        string? fingerprint = recoveryKey.IsEmpty ? null : RecoveryKey.GetFingerprint(recoveryKey);
        IEnumerable<int> osds = map.GetOsdIds().Where(o => !map.GetOsd(o)!.Destroyed).Select(static o => o.Value);
        return new EncryptionStatus(
            mode,
            GetRecoveryKeyState(map),
            fingerprint,
            map.Encryption.EncryptNewOsds,
            EncryptedOsds: [.. map.Encryption.EncryptedOsds],
            UnencryptedOsds: [.. osds.Except(map.Encryption.EncryptedOsds)]
        );
    }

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
