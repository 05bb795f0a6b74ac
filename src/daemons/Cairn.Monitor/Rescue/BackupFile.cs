using System.Globalization;
using System.Text;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Codecs;
using Cairn.Maps.Commands;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.State;
using Cairn.Monitor.State.History;
using Cairn.Monitor.State.Secrets;
using Cairn.Security;
using Google.Protobuf;

namespace Cairn.Monitor.Rescue;

/// <summary>
/// A backup of the monitors' state: a header line with the cluster and epoch, followed by a snapshot.
/// </summary>
/// <remarks>
/// It omits past maps and command results, which are useless once the cluster has advanced, so it is only slightly
/// larger than the map. Its secrets are sealed for the recovery key. A cluster without one can have only service keys,
/// which are stored as they are. They reveal nothing without the catalogs in the pools.
/// </remarks>
internal static class BackupFile
{
    private const string Kind = "cairn-monitors";
    private const string Version = "1";
    private const int MaxHeaderLength = 200;

    /// <summary>
    /// Encodes a backup without past maps and command results, and with its secrets sealed for the recovery key.
    /// </summary>
    /// <param name="state">The state, which must have a map.</param>
    public static byte[] Encode(MonitorState state, DateTimeOffset createdAt)
    {
        OsdMap map = state.Map ?? throw new ArgumentException("the state has no map", nameof(state));
        MonitorState saved = state.WithoutCommandResults() with
        {
            History = MapHistory.Create(map),
            Secrets = SealsSecrets(map) ? SealSecrets(state.Secrets, map) : SelectServiceKeys(state.Secrets),
        };
        byte[] snapshot = MonitorStateCodec.Encode(saved);

        string header = string.Create(
            CultureInfo.InvariantCulture,
            $"{Kind} {Version} {Crc32C.Compute(snapshot):x8} "
                + $"cluster {map.Fsid} map {map.Epoch} taken {createdAt.UtcDateTime:u}\n"
        );
        return [.. Encoding.ASCII.GetBytes(header), .. snapshot];
    }

    /// <summary>Whether the secrets in a backup of this map are sealed.</summary>
    public static bool SealsSecrets(OsdMap map) => !map.Encryption.RecoveryKey.IsEmpty;

    /// <summary>Returns the only secrets that a backup may contain unsealed.</summary>
    private static SecretStore SelectServiceKeys(SecretStore secrets) =>
        SecretStore.Create(secrets.All.Where(static s => ServiceKeyOwner.Find(s.Owner) is not null));

    /// <summary>
    /// Encrypts the secrets with the public half of the cluster's recovery key. The secrets that the monitors own are
    /// left out, because they are the recovery keys themselves.
    /// </summary>
    private static SecretStore SealSecrets(SecretStore secrets, OsdMap map)
    {
        // An invalid key is null. It prevents a backup only if there is a secret to seal.
        using RecoveryKey? key = RecoveryKey.FromPublicKey(map.Encryption.RecoveryKey);
        List<Secret> sealedSecrets = [];
        foreach (Secret secret in secrets.Without(SecretStore.Monitors).All)
        {
            if (key is null)
            {
                throw new InvalidOperationException("the cluster has secrets, but its recovery key is invalid");
            }

            sealedSecrets.Add(new Secret(secret) { Value = key.Seal(secret) });
        }

        return SecretStore.Create(sealedSecrets);
    }

    /// <summary>Verifies a backup's header and checksum, and decodes the state.</summary>
    /// <param name="name">The file's name, for messages.</param>
    /// <returns>The state, whose secrets are still sealed.</returns>
    /// <exception cref="MonitorStartupException">The file is not a backup, or is incomplete.</exception>
    public static MonitorState Decode(ReadOnlySpan<byte> file, string name)
    {
        // The first line starts with the kind of file, the format version and the checksum. The snapshot follows that
        // line.
        ReadOnlySpan<byte> start = file[..Math.Min(file.Length, MaxHeaderLength)];
        int headerLength = start.IndexOf((byte)'\n');
        string[] words = headerLength < 0 ? [] : Encoding.ASCII.GetString(file[..headerLength]).Split(' ');
        if (words is not [Kind, string version, string expectedCrc, ..])
        {
            throw new MonitorStartupException(
                ErrorCode.FileCorrupt,
                $"{name} is not a monitor backup; create one with 'cairn mon backup FILE'"
            );
        }

        if (version != Version)
        {
            throw new MonitorStartupException(
                ErrorCode.UpgradeRequired,
                $"{name} was written by a newer release (format {version}); install that release on this host"
            );
        }

        ReadOnlySpan<byte> snapshot = file[(headerLength + 1)..];
        return DecodeSnapshot(snapshot, expectedCrc, name);
    }

    /// <summary>Verifies the checksum of a backup's snapshot, and decodes the state.</summary>
    private static MonitorState DecodeSnapshot(ReadOnlySpan<byte> snapshot, string expectedCrc, string name)
    {
        string actualCrc = Crc32C.Compute(snapshot).ToString("x8", CultureInfo.InvariantCulture);
        if (actualCrc != expectedCrc)
        {
            throw new MonitorStartupException(
                ErrorCode.FileCorrupt,
                $"{name} is corrupt or truncated: checksum mismatch"
            );
        }

        try
        {
            return MonitorStateCodec.Decode(snapshot);
        }
        catch (Exception e) when (e is InvalidProtocolBufferException or MapFormatException)
        {
            throw new MonitorStartupException(
                ErrorCode.FileCorrupt,
                $"{name} is not a valid monitor backup: {e.Message}"
            );
        }
    }
}
