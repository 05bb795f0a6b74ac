using System.Runtime.CompilerServices;
using Cairn.Client.Objecter;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>Access to the xattrs (few and small) and omap entries (many and ordered) of objects.</summary>
/// <remarks>
/// One operation can set or remove up to 224 KiB of them. That is also the limit for all xattrs of an object, whereas its omap may grow
/// much larger.
/// </remarks>
public sealed partial class PoolContext
{
    private const int OmapPageEntries = 1000;

    /// <summary>Sets an xattr, creating the object if necessary.</summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    public Task<ObjectVersion> SetXattrAsync(
        string name, string xattr, ReadOnlyMemory<byte> value, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(xattr);
        return ModifyAsync(name, new SetXattrOp(xattr, value), cancellationToken);
    }

    /// <summary>Removes an xattr if it exists.</summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    public Task<ObjectVersion> RemoveXattrAsync(string name, string xattr, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(xattr);
        return ModifyAsync(name, new RemoveXattrOp(xattr), cancellationToken);
    }

    /// <summary>Reads an xattr.</summary>
    /// <returns>The value of the xattr.</returns>
    /// <exception cref="CairnException">The object has no such xattr (<see cref="CairnStatus.NoData"/>).</exception>
    public async Task<byte[]> GetXattrAsync(string name, string xattr, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(xattr);
        using OpResponse response = await SubmitAsync(name, [new GetXattrOp(xattr)], cancellationToken).NoContext();
        return response.Reply.Results[0].Data.ToArray();
    }

    /// <summary>Reads all xattrs.</summary>
    /// <returns>The values, keyed by name.</returns>
    public async Task<IReadOnlyDictionary<string, byte[]>> GetXattrsAsync(string name, CancellationToken cancellationToken = default)
    {
        using OpResponse response = await SubmitAsync(name, [new GetXattrsOp()], cancellationToken).NoContext();
        return response.Reply.Results[0].Values.ToDictionary(v => v.Key, v => v.Value.ToArray(), StringComparer.Ordinal);
    }

    /// <summary>Sets omap entries, creating the object if necessary. Other entries are unchanged.</summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    public Task<ObjectVersion> SetOmapAsync(
        string name, IEnumerable<KeyValuePair<string, ReadOnlyMemory<byte>>> entries, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(entries);
        return ModifyAsync(name, new OmapSetOp([.. entries]), cancellationToken);
    }

    /// <summary>Removes omap entries. Missing keys are ignored.</summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    public Task<ObjectVersion> RemoveOmapKeysAsync(string name, IEnumerable<string> keys, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(keys);
        return ModifyAsync(name, new OmapRemoveKeysOp([.. keys]), cancellationToken);
    }

    /// <summary>Removes all omap entries.</summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    public Task<ObjectVersion> ClearOmapAsync(string name, CancellationToken cancellationToken = default) =>
        ModifyAsync(name, new OmapClearOp(), cancellationToken);

    /// <summary>Reads omap entries.</summary>
    /// <returns>The keys that exist, with their values.</returns>
    public async Task<IReadOnlyDictionary<string, byte[]>> GetOmapAsync(
        string name, IEnumerable<string> keys, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(keys);
        using OpResponse response = await SubmitAsync(
            name, [new OmapGetKeysOp([.. keys.Distinct(StringComparer.Ordinal)])], cancellationToken).NoContext();
        return response.Reply.Results[0].Values.ToDictionary(v => v.Key, v => v.Value.ToArray(), StringComparer.Ordinal);
    }

    /// <summary>Reads omap entries in the order of their keys' UTF-8 bytes.</summary>
    /// <param name="name">The object name.</param>
    /// <param name="after">The key to start after, or null to start at the first key.</param>
    /// <param name="max">The maximum number of entries to return. The OSD may return fewer.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>A page of entries.</returns>
    public async Task<OmapPage> GetOmapRangeAsync(string name, string? after, int max, CancellationToken cancellationToken = default)
    {
        using OpResponse response = await SubmitAsync(name, [new OmapGetRangeOp(after, max)], cancellationToken).NoContext();
        StepResult result = response.Reply.Results[0];
        return new OmapPage([.. result.Values.Select(v => new KeyValuePair<string, byte[]>(v.Key, v.Value.ToArray()))], result.More);
    }

    /// <summary>Enumerates all omap entries in order. This is not a snapshot: concurrent changes may or may not be seen.</summary>
    /// <returns>The entries, read page by page.</returns>
    public async IAsyncEnumerable<KeyValuePair<string, byte[]>> EnumerateOmapAsync(
        string name, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        string? after = null;
        OmapPage page;
        do
        {
            page = await GetOmapRangeAsync(name, after, OmapPageEntries, cancellationToken).NoContext();
            foreach (KeyValuePair<string, byte[]> entry in page.Entries)
            {
                yield return entry;
                after = entry.Key;
            }
        }
        while (page.More);
    }
}
