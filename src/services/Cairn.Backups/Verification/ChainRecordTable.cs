using System.Security.Cryptography;
using System.Text;
using Cairn.Maps.Losses;

namespace Cairn.Backups.Verification;

/// <summary>The backups of one volume in one target. The target's ID distinguishes it from a later namesake.</summary>
internal readonly record struct ChainKey(string Target, string TargetId, string Chain)
{
    /// <summary>The omap key of the <see cref="ChainRecord"/>, which only a check writes.</summary>
    public string Record => $"chain/{Target}/{TargetId}/{Chain}";

    /// <summary>The omap key of a random value, which anyone who wants a check replaces.</summary>
    public string Request => $"request/{Target}/{TargetId}/{Chain}";

    /// <summary>Like <see cref="Request"/>, for a check of all data.</summary>
    public string ScrubRequest => $"scrub/{Target}/{TargetId}/{Chain}";

    /// <summary>The omap key of the <see cref="LockStatus"/>.</summary>
    public string Locks => $"locks/{Target}/{TargetId}/{Chain}";

    public string[] All => [Record, Request, ScrubRequest, Locks];

    /// <param name="id">The ID of a volume, a chain or a backup.</param>
    public static ChainKey Of(string target, TargetRecord record, string id) =>
        new(target, record.Id, BackupChain.GetChainId(id));

    /// <summary>Returns the chain that an omap key refers to, or null if it is another kind of key.</summary>
    public static ChainKey? Parse(string key)
    {
        string[] parts = key.Split('/');
        if (parts is not ["chain" or "request" or "scrub" or "locks", _, _, _] || !BackupChain.IsChainId(parts[3]))
        {
            return null;
        }

        return new ChainKey(parts[1], parts[2], parts[3]);
    }
}

/// <summary>The result of the last check of a chain, and the latest requests for one.</summary>
internal sealed record ChainEntry(ChainKey Key, ChainRecord Record, string Request, string ScrubRequest)
{
    private const int MaxRequestLength = 64;

    public LockStatus Locks { get; init; } = new();

    /// <summary>Finds an entry among omap values. One that is missing or invalid is empty, so a check replaces it.</summary>
    public static ChainEntry Parse(IReadOnlyDictionary<string, byte[]> values, ChainKey key)
    {
        ChainRecord record = ParseRecord(values.GetValueOrDefault(key.Record, []));
        return new ChainEntry(key, record, ParseRequest(key.Request), ParseRequest(key.ScrubRequest))
        {
            Locks = ParseLocks(values.GetValueOrDefault(key.Locks, [])),
        };

        string ParseRequest(string requestKey)
        {
            byte[] value = values.GetValueOrDefault(requestKey, []);
            return Encoding.Latin1.GetString(value, 0, Math.Min(value.Length, MaxRequestLength));
        }
    }

    private static LockStatus ParseLocks(byte[] value)
    {
        try
        {
            return LockStatus.Parser.ParseFrom(value);
        }
        catch (InvalidProtocolBufferException)
        {
            return new LockStatus();
        }
    }

    private static ChainRecord ParseRecord(byte[] value)
    {
        ChainRecord record;
        try
        {
            record = ChainRecord.Parser.ParseFrom(value);
        }
        catch (InvalidProtocolBufferException)
        {
            return new ChainRecord();
        }

        long[] times = [record.VerifiedCreatedUnixMs, record.ScrubbedUnixMs, record.RepeatUnixMs];
        long maxUnixMs = DateTimeOffset.MaxValue.ToUnixTimeMilliseconds();
        return times.All(unixMs => unixMs >= 0 && unixMs <= maxUnixMs) ? record : new ChainRecord();
    }
}

/// <summary>Stores a <see cref="ChainEntry"/> for each chain in the omap of the status object. Thread-safe.</summary>
/// <remarks>An entry only saves reading. If it is lost, the next check reads everything, and finds the same damage.</remarks>
internal sealed class ChainRecordTable(PoolContext pool)
{
    private const int RequestDigits = 16;

    private static readonly string StatusObject = ServiceObject.BackupStatus.Name;

    public async Task<ChainEntry> ReadAsync(ChainKey key, CancellationToken token)
    {
        try
        {
            IReadOnlyDictionary<string, byte[]> values = await pool.GetOmapAsync(StatusObject, key.All, token);
            return ChainEntry.Parse(values, key);
        }
        catch (ObjectNotFoundException)
        {
            return new ChainEntry(key, new ChainRecord(), Request: "", ScrubRequest: "");
        }
    }

    public Task WriteAsync(ChainKey key, ChainRecord record, CancellationToken token) =>
        pool.SetOmapAsync(StatusObject, [new(key.Record, record.ToByteArray())], token);

    public Task WriteAsync(ChainKey key, LockStatus status, CancellationToken token) =>
        pool.SetOmapAsync(StatusObject, [new(key.Locks, status.ToByteArray())], token);

    /// <summary>Asks the service to read what is new in a chain, even if a check is already running.</summary>
    public Task RequestCheckAsync(ChainKey key, CancellationToken token) => RequestAsync(key.Request, token);

    /// <summary>Requests a check of a chain that has had one, because its record may name removed backups.</summary>
    public async Task RequestRecheckAsync(ChainKey key, CancellationToken token)
    {
        ChainEntry entry = await ReadAsync(key, token);
        if (entry.Request != "")
        {
            await RequestCheckAsync(key, token);
        }
    }

    /// <summary>Requests a check of each chain of a target that has had one.</summary>
    public async Task RequestRechecksAsync(string target, string targetId, CancellationToken token)
    {
        List<string> omapKeys;
        try
        {
            omapKeys = await pool.EnumerateOmapAsync(StatusObject, token).Select(static e => e.Key).ToListAsync(token);
        }
        catch (ObjectNotFoundException)
        {
            return;
        }

        IEnumerable<ChainKey> chains = omapKeys.Select(ChainKey.Parse).OfType<ChainKey>().Distinct();
        foreach (ChainKey key in chains.Where(key => key.Target == target && key.TargetId == targetId))
        {
            await RequestCheckAsync(key, token);
        }
    }

    /// <summary>Asks the service to read all data of a chain, even if a check is already running.</summary>
    public Task RequestScrubAsync(ChainKey key, CancellationToken token) => RequestAsync(key.ScrubRequest, token);

    private Task RequestAsync(string requestKey, CancellationToken token)
    {
        byte[] request = Encoding.Latin1.GetBytes(RandomNumberGenerator.GetHexString(RequestDigits));
        return pool.SetOmapAsync(StatusObject, [new(requestKey, request)], token);
    }
}
