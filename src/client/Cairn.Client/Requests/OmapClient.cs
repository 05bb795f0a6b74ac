using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using Cairn.Client.Objecter;
using Cairn.Objects.Operations;

namespace Cairn.Client.Requests;

/// <summary>Reads and writes an object's omap, which is ordered and can be too large for one reply.</summary>
internal static class OmapClient
{
    private const int PageEntries = 1000;

    public static Task<ObjectVersion> SetAsync(
        PoolContext pool,
        string name,
        IEnumerable<KeyValuePair<string, ReadOnlyMemory<byte>>> entries,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(entries);
        return pool.ModifyAsync(name, new OmapSetOp([.. entries]), cancellationToken);
    }

    public static Task<ObjectVersion> RemoveKeysAsync(
        PoolContext pool,
        string name,
        IEnumerable<string> keys,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(keys);
        return pool.ModifyAsync(name, new OmapRemoveKeysOp([.. keys]), cancellationToken);
    }

    /// <summary>Returns those of the keys that exist, with their values.</summary>
    public static async Task<IReadOnlyDictionary<string, byte[]>> GetAsync(
        PoolContext pool,
        string name,
        IEnumerable<string> keys,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(keys);
        OmapGetKeysOp get = new([.. keys.Distinct(StringComparer.Ordinal)]);
        using OpResponse response = await pool.SubmitAsync(name, [get], cancellationToken).NoContext();
        return ObjectSubmitter.CopyToDictionary(response.Reply.Results[0].Values);
    }

    /// <summary>Reads the first entries that a query selects, up to <paramref name="max"/>.</summary>
    public static async Task<OmapPage> GetPageAsync(
        PoolContext pool,
        string name,
        OmapQuery query,
        int max,
        CancellationToken cancellationToken
    )
    {
        ObjectOperation get = new ObjectOperation().GetOmapRange(query, max);
        using OpResponse response = await pool.SubmitAsync(name, get.Steps, cancellationToken).NoContext();

        StepResult result = response.Reply.Results[0];
        IEnumerable<KeyValuePair<string, byte[]>> entries = result.Values.Select(static entry =>
            KeyValuePair.Create(entry.Key, entry.Value.ToArray())
        );
        return new OmapPage([.. entries], result.More);
    }

    /// <summary>Reads all entries that a query selects, one page at a time.</summary>
    public static async IAsyncEnumerable<KeyValuePair<string, byte[]>> EnumerateAsync(
        PoolContext pool,
        string name,
        OmapQuery query,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        OmapQuery remaining = query;
        while (true)
        {
            OmapPage page = await GetPageAsync(pool, name, remaining, PageEntries, cancellationToken).NoContext();
            foreach (KeyValuePair<string, byte[]> entry in page.Entries)
            {
                yield return entry;
            }

            if (!page.More)
            {
                yield break;
            }

            remaining = query with { After = page.Entries[^1].Key };
        }
    }

    /// <summary>Adds to a counter, and returns its new value.</summary>
    public static async Task<long> AddAsync(
        PoolContext pool,
        string name,
        string key,
        long delta,
        CancellationToken cancellationToken
    )
    {
        ObjectOperation add = new ObjectOperation().AddOmap(key, delta);
        using OpResponse response = await pool.SubmitAsync(name, add.Steps, cancellationToken).NoContext();
        return BinaryPrimitives.ReadInt64LittleEndian(response.Reply.Results[0].Data.Span);
    }
}
