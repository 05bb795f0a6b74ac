using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using Cairn.Client.Objecter;
using Cairn.Client.Striping;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>Access to the xattrs (few and small) and omap entries (many and ordered) of objects.</summary>
/// <remarks>
/// One operation can set or remove up to 224 KiB of them. That is also the limit for all xattrs of an object, whereas
/// its omap may grow much larger.
/// </remarks>
public sealed partial class PoolContext
{
    private const int OmapPageEntries = 1000;

    /// <inheritdoc/>
    public Task<ObjectVersion> SetXattrAsync(
        string name,
        string xattr,
        ReadOnlyMemory<byte> value,
        CancellationToken cancellationToken = default
    ) => ModifyAsync(name, new SetXattrOp(StripeLayout.RequireOtherXattr(xattr, name), value), cancellationToken);

    /// <inheritdoc/>
    public Task<ObjectVersion> RemoveXattrAsync(
        string name,
        string xattr,
        CancellationToken cancellationToken = default
    ) => ModifyAsync(name, new RemoveXattrOp(StripeLayout.RequireOtherXattr(xattr, name)), cancellationToken);

    /// <inheritdoc/>
    public async Task<byte[]> GetXattrAsync(string name, string xattr, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(xattr);
        using OpResponse response = await SubmitAsync(name, [new GetXattrOp(xattr)], cancellationToken).NoContext();
        return response.Reply.Results[0].Data.ToArray();
    }

    /// <inheritdoc/>
    public async Task<IReadOnlyDictionary<string, byte[]>> GetXattrsAsync(
        string name,
        CancellationToken cancellationToken = default
    )
    {
        using OpResponse response = await SubmitAsync(name, [new GetXattrsOp()], cancellationToken).NoContext();
        return response
            .Reply.Results[0]
            .Values.ToDictionary(v => v.Key, v => v.Value.ToArray(), StringComparer.Ordinal);
    }

    /// <inheritdoc/>
    public Task<ObjectVersion> SetOmapAsync(
        string name,
        IEnumerable<KeyValuePair<string, ReadOnlyMemory<byte>>> entries,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(entries);
        return ModifyAsync(name, new OmapSetOp([.. entries]), cancellationToken);
    }

    /// <inheritdoc/>
    public Task<ObjectVersion> RemoveOmapKeysAsync(
        string name,
        IEnumerable<string> keys,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(keys);
        return ModifyAsync(name, new OmapRemoveKeysOp([.. keys]), cancellationToken);
    }

    /// <inheritdoc/>
    public Task<ObjectVersion> ClearOmapAsync(string name, CancellationToken cancellationToken = default) =>
        ModifyAsync(name, new OmapClearOp(), cancellationToken);

    /// <inheritdoc/>
    public async Task<IReadOnlyDictionary<string, byte[]>> GetOmapAsync(
        string name,
        IEnumerable<string> keys,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(keys);
        using OpResponse response = await SubmitAsync(
                name,
                [new OmapGetKeysOp([.. keys.Distinct(StringComparer.Ordinal)])],
                cancellationToken
            )
            .NoContext();
        return response
            .Reply.Results[0]
            .Values.ToDictionary(v => v.Key, v => v.Value.ToArray(), StringComparer.Ordinal);
    }

    /// <inheritdoc/>
    [OverloadResolutionPriority(1)]
    public Task<OmapPage> GetOmapRangeAsync(
        string name,
        string? after,
        int max,
        CancellationToken cancellationToken = default
    ) => GetOmapRangeAsync(name, new OmapQuery { After = after }, max, cancellationToken);

    /// <inheritdoc/>
    public async Task<OmapPage> GetOmapRangeAsync(
        string name,
        OmapQuery query,
        int max,
        CancellationToken cancellationToken = default
    )
    {
        using OpResponse response = await SubmitAsync(
                name,
                new ObjectOperation().GetOmapRange(query, max).Steps,
                cancellationToken
            )
            .NoContext();
        StepResult result = response.Reply.Results[0];
        return new OmapPage(
            [.. result.Values.Select(v => new KeyValuePair<string, byte[]>(v.Key, v.Value.ToArray()))],
            result.More
        );
    }

    /// <inheritdoc/>
    public IAsyncEnumerable<KeyValuePair<string, byte[]>> EnumerateOmapAsync(
        string name,
        CancellationToken cancellationToken = default
    ) => EnumerateOmapAsync(name, new OmapQuery(), cancellationToken);

    /// <inheritdoc/>
    public async IAsyncEnumerable<KeyValuePair<string, byte[]>> EnumerateOmapAsync(
        string name,
        OmapQuery query,
        [EnumeratorCancellation] CancellationToken cancellationToken = default
    )
    {
        for (OmapPage? page = null; page is null or { More: true }; )
        {
            page = await GetOmapRangeAsync(
                    name,
                    page is null ? query : query with { After = page.Entries[^1].Key },
                    OmapPageEntries,
                    cancellationToken
                )
                .NoContext();
            foreach (KeyValuePair<string, byte[]> entry in page.Entries)
            {
                yield return entry;
            }
        }
    }

    /// <inheritdoc/>
    public async Task<long> AddOmapAsync(
        string name,
        string key,
        long delta,
        CancellationToken cancellationToken = default
    )
    {
        using OpResponse response = await SubmitAsync(
                name,
                new ObjectOperation().AddOmap(key, delta).Steps,
                cancellationToken
            )
            .NoContext();
        return BinaryPrimitives.ReadInt64LittleEndian(response.Reply.Results[0].Data.Span);
    }

    /// <inheritdoc/>
    public Task<ObjectVersion> RemoveOmapRangeAsync(
        string name,
        string from,
        string? to,
        CancellationToken cancellationToken = default
    ) => OmapRangeRemover.RemoveAsync(this, name, from, to, cancellationToken);
}
