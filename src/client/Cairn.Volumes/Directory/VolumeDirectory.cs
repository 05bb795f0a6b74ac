using System.Runtime.CompilerServices;
using System.Text;
using Cairn.Client;
using Cairn.Objects.Operations;
using Cairn.Volumes.Format;
using Google.Protobuf;

namespace Cairn.Volumes.Directory;

/// <summary>Which volumes a pool has: the omap of its object "volumes", as volumes.proto describes it.</summary>
/// <remarks>Every change is a compare-and-swap. If two clients change the same entry, one of them retries.</remarks>
internal sealed class VolumeDirectory(PoolContext pool)
{
    private const string ObjectName = "volumes";
    private const string NamePrefix = "name/";
    private const string RecordPrefix = "volume/";
    private const int PageEntries = 500;

    public PoolContext Pool => pool;

    /// <exception cref="VolumeNotFoundException">There is no volume of this name.</exception>
    public async Task<StoredVolume> GetAsync(string name, CancellationToken cancellationToken)
    {
        string? id = await FindIdAsync(name, cancellationToken).ConfigureAwait(false);
        StoredVolume? found = id is null ? null : (await ReadAsync([id], cancellationToken).ConfigureAwait(false)).GetValueOrDefault(id);
        return found ?? throw new VolumeNotFoundException($"there is no volume '{name}' in pool '{pool.PoolName}'");
    }

    /// <returns>Null if there is no volume with this id.</returns>
    public async Task<StoredVolume?> FindAsync(string id, CancellationToken cancellationToken) =>
        (await ReadAsync([id], cancellationToken).ConfigureAwait(false)).GetValueOrDefault(id);

    /// <returns>The volumes that exist, by id.</returns>
    public async Task<IReadOnlyDictionary<string, StoredVolume>> ReadAsync(IEnumerable<string> ids, CancellationToken cancellationToken)
    {
        IReadOnlyDictionary<string, byte[]> found = await GetOmapAsync(
            [.. ids.Select(static id => RecordPrefix + id)], cancellationToken).ConfigureAwait(false);
        return found.Values.Select(static v => new StoredVolume(v)).ToDictionary(static v => v.Record.Id, StringComparer.Ordinal);
    }

    /// <summary>All volumes, in the order of their ids.</summary>
    public async IAsyncEnumerable<StoredVolume> ListAsync([EnumeratorCancellation] CancellationToken cancellationToken)
    {
        string after = RecordPrefix;
        bool more = true;
        while (more)
        {
            OmapPage page = await GetOmapRangeAsync(after, PageEntries, cancellationToken).ConfigureAwait(false);
            foreach ((string key, byte[] value) in page.Entries)
            {
                if (!key.StartsWith(RecordPrefix, StringComparison.Ordinal))
                {
                    yield break;
                }

                yield return new StoredVolume(value);
                after = key;
            }

            more = page.More;
        }
    }

    /// <exception cref="VolumeExistsException">The name is taken.</exception>
    public async Task AddAsync(VolumeRecord record, CancellationToken cancellationToken)
    {
        ObjectOperation add = new ObjectOperation()
            .Create(exclusive: false)
            .CompareOmap(NamePrefix + record.Name, ValueComparison.Equal, default)
            .SetOmap(
            [
                Entry(NamePrefix + record.Name, Encoding.UTF8.GetBytes(record.Id)),
                Entry(RecordPrefix + record.Id, record.ToByteArray()),
            ]);
        if (!await TryAsync(add, cancellationToken).ConfigureAwait(false))
        {
            throw Taken(record.Name);
        }
    }

    /// <summary>Changes a volume's record, and retries if somebody else changed it meanwhile.</summary>
    /// <param name="change">Modifies the copy that it is given. It may be called more than once.</param>
    /// <returns>The record as it is now.</returns>
    /// <exception cref="VolumeNotFoundException">There is no such volume.</exception>
    public async Task<VolumeRecord> ChangeAsync(string name, Action<VolumeRecord> change, CancellationToken cancellationToken)
    {
        while (true)
        {
            StoredVolume before = await GetAsync(name, cancellationToken).ConfigureAwait(false);
            VolumeRecord after = before.Record.Clone();
            change(after);
            if (await TryAsync(Replace(before, after), cancellationToken).ConfigureAwait(false))
            {
                return after;
            }
        }
    }

    /// <exception cref="VolumeExistsException">The new name is taken.</exception>
    public async Task RenameAsync(string name, string newName, CancellationToken cancellationToken)
    {
        while (true)
        {
            StoredVolume before = await GetAsync(name, cancellationToken).ConfigureAwait(false);
            VolumeRecord after = before.Record.Clone();
            after.Name = newName;
            ObjectOperation rename = Replace(before, after)
                .RemoveOmapKeys([NamePrefix + name])
                .CompareOmap(NamePrefix + newName, ValueComparison.Equal, default)
                .SetOmap([Entry(NamePrefix + newName, Encoding.UTF8.GetBytes(after.Id))]);
            if (await TryAsync(rename, cancellationToken).ConfigureAwait(false))
            {
                return;
            }

            if (await FindIdAsync(newName, cancellationToken).ConfigureAwait(false) is not null)
            {
                throw Taken(newName);
            }
        }
    }

    /// <summary>Takes the volume out of the directory.</summary>
    /// <returns>False: it was changed meanwhile.</returns>
    public Task<bool> TryRemoveAsync(StoredVolume volume, CancellationToken cancellationToken) =>
        TryAsync(
            new ObjectOperation()
                .CompareOmap(RecordPrefix + volume.Record.Id, ValueComparison.Equal, volume.Bytes)
                .RemoveOmapKeys([RecordPrefix + volume.Record.Id, NamePrefix + volume.Record.Name]),
            cancellationToken);

    private VolumeExistsException Taken(string name) => new($"pool '{pool.PoolName}' has a volume '{name}' already");

    private static ObjectOperation Replace(StoredVolume before, VolumeRecord after) =>
        new ObjectOperation()
            .CompareOmap(RecordPrefix + after.Id, ValueComparison.Equal, before.Bytes)
            .SetOmap([Entry(RecordPrefix + after.Id, after.ToByteArray())]);

    private async Task<string?> FindIdAsync(string name, CancellationToken cancellationToken) =>
        (await GetOmapAsync([NamePrefix + name], cancellationToken).ConfigureAwait(false)).Values.FirstOrDefault() is { } id
            ? Encoding.UTF8.GetString(id)
            : null;

    internal async Task<OmapPage> GetOmapRangeAsync(string after, int max, CancellationToken cancellationToken)
    {
        try
        {
            return await pool.GetOmapRangeAsync(ObjectName, after, max, cancellationToken).ConfigureAwait(false);
        }
        catch (ObjectNotFoundException)
        {
            return new OmapPage([], More: false); // Nobody has made a volume here yet.
        }
    }

    internal async Task<IReadOnlyDictionary<string, byte[]>> GetOmapAsync(IReadOnlyList<string> keys, CancellationToken cancellationToken)
    {
        try
        {
            return await pool.GetOmapAsync(ObjectName, keys, cancellationToken).ConfigureAwait(false);
        }
        catch (ObjectNotFoundException)
        {
            return new Dictionary<string, byte[]>();
        }
    }

    /// <returns>False if an entry has changed since it was read.</returns>
    internal async Task<bool> TryAsync(ObjectOperation operation, CancellationToken cancellationToken)
    {
        try
        {
            await pool.OperateAsync(ObjectName, operation, cancellationToken).ConfigureAwait(false);
            return true;
        }
        catch (ConditionFailedException)
        {
            return false;
        }
    }

    internal static KeyValuePair<string, ReadOnlyMemory<byte>> Entry(string key, byte[] value) => new(key, value);
}
