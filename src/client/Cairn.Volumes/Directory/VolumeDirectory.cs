using System.Runtime.CompilerServices;
using System.Text;
using Cairn.Client;
using Cairn.Objects.Operations;
using Cairn.Volumes.Format;
using Google.Protobuf;

namespace Cairn.Volumes.Directory;

/// <summary>The list of a pool's volumes, stored in the omap of its "volumes" object as described in volumes.proto.</summary>
/// <remarks>Every change is a compare-and-swap. If two clients change the same entry, one of them retries.</remarks>
internal sealed class VolumeDirectory(PoolContext pool)
{
    private const string ObjectName = "volumes";
    private const string NamePrefix = "name/";
    private const string RecordPrefix = "volume/";
    private const int PageEntries = 500;

    public PoolContext Pool => pool;

    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public async Task<StoredVolume> GetAsync(string name, CancellationToken cancellationToken)
    {
        string? id = await FindIdAsync(name, cancellationToken).NoContext();
        StoredVolume? found = id is null ? null : (await ReadAsync([id], cancellationToken).NoContext()).GetValueOrDefault(id);
        return found ?? throw new VolumeNotFoundException($"volume '{name}' does not exist in pool '{pool.PoolName}'");
    }

    /// <returns>The volume, or null if there is none with this ID.</returns>
    public async Task<StoredVolume?> FindAsync(string id, CancellationToken cancellationToken) =>
        (await ReadAsync([id], cancellationToken).NoContext()).GetValueOrDefault(id);

    /// <returns>The volumes that exist, by ID.</returns>
    public async Task<IReadOnlyDictionary<string, StoredVolume>> ReadAsync(IEnumerable<string> ids, CancellationToken cancellationToken)
    {
        IReadOnlyDictionary<string, byte[]> found = await GetOmapAsync(
            [.. ids.Select(static id => RecordPrefix + id)], cancellationToken).NoContext();
        return found.Values.Select(static v => new StoredVolume(v)).ToDictionary(static v => v.Record.Id, StringComparer.Ordinal);
    }

    /// <summary>Lists all volumes, ordered by ID.</summary>
    public async IAsyncEnumerable<StoredVolume> ListAsync([EnumeratorCancellation] CancellationToken cancellationToken)
    {
        string after = RecordPrefix;
        bool more = true;
        while (more)
        {
            OmapPage page = await GetOmapRangeAsync(after, PageEntries, cancellationToken).NoContext();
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

    /// <exception cref="VolumeExistsException">The name is already in use.</exception>
    public async Task AddAsync(VolumeRecord record, CancellationToken cancellationToken)
    {
        ObjectOperation add = new ObjectOperation()
            .Create(exclusive: false)
            .CompareOmap(NamePrefix + record.Name, ValueComparison.Equal, default)
            .SetOmap(
            [
                CreateEntry(NamePrefix + record.Name, Encoding.UTF8.GetBytes(record.Id)),
                CreateEntry(RecordPrefix + record.Id, record.ToByteArray()),
            ]);
        if (!await TryOperateAsync(add, cancellationToken).NoContext())
        {
            throw CreateExistsException(record.Name);
        }
    }

    /// <summary>Updates a volume's record, retrying if another client changed it concurrently.</summary>
    /// <param name="change">Modifies the copy that it is given. It may be called more than once.</param>
    /// <returns>The updated record.</returns>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public async Task<VolumeRecord> UpdateAsync(string name, Action<VolumeRecord> change, CancellationToken cancellationToken)
    {
        while (true)
        {
            StoredVolume before = await GetAsync(name, cancellationToken).NoContext();
            VolumeRecord after = before.Record.Clone();
            change(after);
            if (await TryOperateAsync(BuildReplaceOperation(before, after), cancellationToken).NoContext())
            {
                return after;
            }
        }
    }

    /// <exception cref="VolumeExistsException">The new name is already in use.</exception>
    public async Task RenameAsync(string name, string newName, CancellationToken cancellationToken)
    {
        while (true)
        {
            StoredVolume before = await GetAsync(name, cancellationToken).NoContext();
            VolumeRecord after = before.Record.Clone();
            after.Name = newName;
            ObjectOperation rename = BuildReplaceOperation(before, after)
                .RemoveOmapKeys([NamePrefix + name])
                .CompareOmap(NamePrefix + newName, ValueComparison.Equal, default)
                .SetOmap([CreateEntry(NamePrefix + newName, Encoding.UTF8.GetBytes(after.Id))]);
            if (await TryOperateAsync(rename, cancellationToken).NoContext())
            {
                return;
            }

            if (await FindIdAsync(newName, cancellationToken).NoContext() is not null)
            {
                throw CreateExistsException(newName);
            }
        }
    }

    /// <summary>Removes the volume from the directory.</summary>
    /// <returns>False if the record has changed since it was read.</returns>
    public Task<bool> TryRemoveAsync(StoredVolume volume, CancellationToken cancellationToken) =>
        TryOperateAsync(
            new ObjectOperation()
                .CompareOmap(RecordPrefix + volume.Record.Id, ValueComparison.Equal, volume.Bytes)
                .RemoveOmapKeys([RecordPrefix + volume.Record.Id, NamePrefix + volume.Record.Name]),
            cancellationToken);

    private VolumeExistsException CreateExistsException(string name) => new($"volume '{name}' already exists in pool '{pool.PoolName}'");

    private static ObjectOperation BuildReplaceOperation(StoredVolume before, VolumeRecord after) =>
        new ObjectOperation()
            .CompareOmap(RecordPrefix + after.Id, ValueComparison.Equal, before.Bytes)
            .SetOmap([CreateEntry(RecordPrefix + after.Id, after.ToByteArray())]);

    private async Task<string?> FindIdAsync(string name, CancellationToken cancellationToken) =>
        (await GetOmapAsync([NamePrefix + name], cancellationToken).NoContext()).Values.FirstOrDefault() is { } id
            ? Encoding.UTF8.GetString(id)
            : null;

    internal async Task<OmapPage> GetOmapRangeAsync(string after, int max, CancellationToken cancellationToken)
    {
        try
        {
            return await pool.GetOmapRangeAsync(ObjectName, after, max, cancellationToken).NoContext();
        }
        catch (ObjectNotFoundException)
        {
            return new OmapPage([], More: false); // No volume has been created in this pool yet.
        }
    }

    internal async Task<IReadOnlyDictionary<string, byte[]>> GetOmapAsync(IReadOnlyList<string> keys, CancellationToken cancellationToken)
    {
        try
        {
            return await pool.GetOmapAsync(ObjectName, keys, cancellationToken).NoContext();
        }
        catch (ObjectNotFoundException)
        {
            return new Dictionary<string, byte[]>();
        }
    }

    /// <returns>False if an entry has changed since it was read.</returns>
    internal async Task<bool> TryOperateAsync(ObjectOperation operation, CancellationToken cancellationToken)
    {
        try
        {
            await pool.OperateAsync(ObjectName, operation, cancellationToken).NoContext();
            return true;
        }
        catch (ConditionFailedException)
        {
            return false;
        }
    }

    internal static KeyValuePair<string, ReadOnlyMemory<byte>> CreateEntry(string key, byte[] value) => new(key, value);
}
