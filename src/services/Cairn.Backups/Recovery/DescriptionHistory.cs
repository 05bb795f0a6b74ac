using System.Globalization;
using System.Text.RegularExpressions;
using Cairn.Backups.Format;
using Cairn.Backups.Stores;

namespace Cairn.Backups.Recovery;

/// <summary>A description, with its cluster and the time when it was written.</summary>
internal sealed record DatedDescription(Guid Cluster, ClusterDescription Content, DateTimeOffset Written)
{
    /// <summary>The other clusters that have described one of the same volumes or buckets.</summary>
    public IEnumerable<Guid> RelatedClusters => DescriptionHistory.ParseClusterIds(Content.RelatedClusters);

    /// <summary>When its cluster wrote its first description.</summary>
    public required DateTimeOffset FirstWritten { get; init; }

    public LockoutState LastLockout => new(Cluster, Content.S3LockoutId, Written);

    /// <summary>The last lockout before its S3 credentials were read, or null if it has none.</summary>
    public LockoutState? LockoutBeforeCredentials =>
        Content.S3 is null ? null : new LockoutState(Cluster, Content.S3.LockoutId, Written);

    /// <summary>Returns whether what it says about a backup's volume or bucket was found out after that backup.</summary>
    public bool IsNewerThan(BackupInfo backup)
    {
        bool isFromEarlierLookup =
            Content.LookedUpAfter.TryGetValue(backup.Chain, out string? newest)
            && string.CompareOrdinal(backup.Name, newest) > 0;
        return Written > backup.Created && !isFromEarlierLookup;
    }
}

/// <summary>The descriptions of one cluster in a target. Each is written once, under a name that sorts last.</summary>
internal sealed partial class DescriptionHistory(IBackupStore store, BackupObjectCodec codec, Guid cluster)
{
    /// <summary>The directory that has a subdirectory for each cluster.</summary>
    public const string ParentDirectory = "clusters";

    private const int SequenceDigits = 10;
    private const long MaxSequence = 9_999_999_999;

    /// <summary>A description is small, so far more are kept than a policy would keep backups.</summary>
    private static readonly BackupSchedule Retention = new(["10s=30", "hourly=48", "daily=90", "monthly=120"]);

    private string Directory => $"{ParentDirectory}/{cluster}";

    /// <summary>Parses the IDs of clusters, and ignores any other text.</summary>
    public static IEnumerable<Guid> ParseClusterIds(IEnumerable<string> texts)
    {
        foreach (string text in texts)
        {
            if (Guid.TryParse(text, out Guid id))
            {
                yield return id;
            }
        }
    }

    /// <summary>Writes a description unless the newest one is equal, and removes those that have expired.</summary>
    public async Task AddIfChangedAsync(ClusterDescription description, DateTimeOffset now, CancellationToken token)
    {
        // A description that cannot be read is ignored, because its name may be forged.
        List<string> names = await ListAsync(token);
        int listedCount = names.Count;
        ClusterDescription? newest = null;
        while (names.Count > 0 && newest is null)
        {
            newest = await TryReadAsync(names[^1], token);
            if (newest is null)
            {
                names.RemoveAt(names.Count - 1);
            }
        }

        bool isLastIntact = names.Count == listedCount;
        if (isLastIntact && description.Equals(newest))
        {
            return;
        }

        long sequence =
            names.Count == 0 ? 1 : long.Parse(names[^1][..SequenceDigits], CultureInfo.InvariantCulture) + 1;
        if (sequence > MaxSequence)
        {
            throw new BackupException(ErrorCode.LimitExceeded, $"{Directory}/{names[^1]} is forged; delete it");
        }

        string name = $"{sequence:d10}-{now.ToUnixTimeMilliseconds():d13}";

        string path = $"{Directory}/{name}";
        await store.WriteAsync(path, codec.Encode(path, description.ToByteArray()), token);

        // The previous one always stays, because a recovery falls back on it if the new one is damaged. The first one
        // stays too, because its name shows when the cluster began to write.
        foreach (string expired in Retention.FindExpired([.. names.Skip(1)], GetTimeMs))
        {
            await store.DeleteAsync($"{Directory}/{expired}", token);
        }
    }

    /// <summary>Returns the newest intact description from a time or before, or null if there is none.</summary>
    /// <param name="onDamaged">Receives the path of each damaged description that would otherwise have been returned.</param>
    public async Task<DatedDescription?> FindAsync(
        DateTimeOffset time,
        Action<string> onDamaged,
        CancellationToken token
    )
    {
        List<string> names = await ListAsync(token);
        foreach (string name in names.Where(name => GetTimeMs(name) <= time.ToUnixTimeMilliseconds()).Reverse())
        {
            ClusterDescription? description = await TryReadAsync(name, token);
            if (description is not null)
            {
                return new DatedDescription(cluster, description, GetTime(name)) { FirstWritten = names.Min(GetTime) };
            }

            onDamaged($"{Directory}/{name}");
        }

        return null;
    }

    private static DateTimeOffset GetTime(string name) => DateTimeOffset.FromUnixTimeMilliseconds(GetTimeMs(name));

    private static long GetTimeMs(string name) =>
        long.Parse(name[(SequenceDigits + 1)..], CultureInfo.InvariantCulture);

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

    [GeneratedRegex(@"^[0-9]{10}-[0-9]{13}\z")]
    private static partial Regex NamePattern();
}
