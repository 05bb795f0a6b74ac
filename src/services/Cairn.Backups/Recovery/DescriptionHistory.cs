using System.Globalization;
using System.Security.Cryptography;
using System.Text.RegularExpressions;
using Cairn.Backups.Format;
using Cairn.Backups.Stores;

namespace Cairn.Backups.Recovery;

/// <summary>A description of a cluster, and when it was written.</summary>
internal sealed record DatedDescription(ClusterDescription Content, DateTimeOffset Written);

/// <summary>The descriptions of one cluster in a target. Each is written once, under a name that starts with its time.</summary>
internal sealed partial class DescriptionHistory(IBackupStore store, BackupObjectCodec codec, Guid cluster)
{
    private const int TimeDigits = 13;
    private const int RandomDigits = 8;

    /// <summary>A description is small, so far more are kept than a policy would keep backups.</summary>
    private static readonly BackupSchedule Retention = new(["10s=30", "hourly=48", "daily=90", "monthly=120"]);

    private string Directory => $"clusters/{cluster}";

    /// <summary>Writes a description unless the newest one is equal, and removes those that have expired.</summary>
    public async Task AddIfChangedAsync(ClusterDescription description, DateTimeOffset now, CancellationToken token)
    {
        List<string> names = await ListAsync(token);
        if (names.Count > 0 && description.Equals(await TryReadAsync(names[^1], token)))
        {
            return;
        }

        // The new name must sort last even if a clock was wrong.
        long lastMs = names.Count > 0 ? GetTimeMs(names[^1]) : 0;
        long timeMs = Math.Max(now.ToUnixTimeMilliseconds(), lastMs + 1);
        string name = $"{timeMs:d13}-{RandomNumberGenerator.GetHexString(RandomDigits, lowercase: true)}";

        string path = $"{Directory}/{name}";
        await store.WriteAsync(path, codec.Encode(path, description.ToByteArray()), token);

        // The previous one always stays, because a recovery falls back on it if the new one is damaged.
        foreach (string expired in Retention.FindExpired([.. names], GetTimeMs))
        {
            await store.DeleteAsync($"{Directory}/{expired}", token);
        }
    }

    /// <summary>Returns the newest intact description from a time or before, or null if there is none.</summary>
    /// <param name="isUsable">Selects the descriptions that the caller can use.</param>
    /// <param name="notify">Receives a message for each damaged description.</param>
    public async Task<DatedDescription?> FindAsync(
        DateTimeOffset time,
        Func<ClusterDescription, bool> isUsable,
        Action<string> notify,
        CancellationToken token
    )
    {
        List<string> names = await ListAsync(token);
        foreach (string name in names.Where(name => GetTimeMs(name) <= time.ToUnixTimeMilliseconds()).Reverse())
        {
            ClusterDescription? description = await TryReadAsync(name, token);
            if (description is null)
            {
                notify($"the description {Directory}/{name} is damaged, so an earlier one is used");
            }
            else if (isUsable(description))
            {
                return new DatedDescription(description, DateTimeOffset.FromUnixTimeMilliseconds(GetTimeMs(name)));
            }
        }

        return null;
    }

    private static long GetTimeMs(string name) => long.Parse(name[..TimeDigits], CultureInfo.InvariantCulture);

    private async Task<List<string>> ListAsync(CancellationToken token)
    {
        List<string> names = await store.ListAsync(Directory, token);
        return names.FindAll(static name => NamePattern().IsMatch(name));
    }

    /// <returns>Null if the description is missing or corrupt.</returns>
    private async Task<ClusterDescription?> TryReadAsync(string name, CancellationToken token)
    {
        string path = $"{Directory}/{name}";
        byte[]? stored = await store.ReadAsync(path, token);
        byte[]? content = stored is null ? null : codec.TryDecode(path, stored, IBackupStore.MaxObjectBytes);
        try
        {
            return content is null ? null : ClusterDescription.Parser.ParseFrom(content);
        }
        catch (InvalidProtocolBufferException)
        {
            return null;
        }
    }

    [GeneratedRegex(@"^[0-9]{13}-[0-9a-f]{8}\z")]
    private static partial Regex NamePattern();
}
