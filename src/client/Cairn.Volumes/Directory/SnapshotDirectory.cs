using System.Globalization;
using System.Runtime.CompilerServices;
using System.Text;
using Cairn.Client;
using Cairn.Volumes.Format;
using Google.Protobuf;

namespace Cairn.Volumes.Directory;

/// <summary>
/// The snapshot records in a pool's volume directory, which store snapshot names and child volumes. The map determines which snapshots
/// exist.
/// </summary>
internal sealed class SnapshotDirectory(VolumeDirectory volumes)
{
    private const string RecordPrefix = "snapshot/";
    private const int PageEntries = 500;

    /// <summary>Lists the records of a volume's snapshots by ID. Some may belong to snapshots that have been removed.</summary>
    public async Task<IReadOnlyDictionary<ulong, SnapshotRecord>> ListAsync(string volume, CancellationToken cancellationToken)
    {
        Dictionary<ulong, SnapshotRecord> records = [];
        string prefix = GetRecordKey(volume, "");
        string after = prefix;
        bool more = true;
        while (more)
        {
            OmapPage page = await volumes.GetOmapRangeAsync(after, PageEntries, cancellationToken).NoContext();
            more = page.More;
            foreach ((string key, byte[] value) in page.Entries)
            {
                if (!key.StartsWith(prefix, StringComparison.Ordinal))
                {
                    return records;
                }

                SnapshotRecord record = SnapshotRecord.Parser.ParseFrom(value);
                records[record.Snapshot] = record;
                after = key;
            }
        }

        return records;
    }

    /// <summary>Lists the IDs of the volumes that have snapshot records.</summary>
    public async IAsyncEnumerable<string> ListVolumesAsync([EnumeratorCancellation] CancellationToken cancellationToken)
    {
        string after = RecordPrefix;
        while ((await volumes.GetOmapRangeAsync(after, 1, cancellationToken).NoContext()).Entries is [var (key, _)]
            && key.StartsWith(RecordPrefix, StringComparison.Ordinal))
        {
            string id = key[RecordPrefix.Length..].Split('/')[0];
            yield return id;
            after = RecordPrefix + id + "0"; // Skip all records of this volume: "0" sorts right after "/".
        }
    }

    /// <returns>The snapshot's record, or null if it has none.</returns>
    public async Task<SnapshotRecord?> GetAsync(string volume, ulong snapshot, CancellationToken cancellationToken) =>
        (await volumes.GetOmapAsync([GetRecordKey(volume, snapshot)], cancellationToken).NoContext())
            .Values.Select(SnapshotRecord.Parser.ParseFrom).FirstOrDefault();

    /// <returns>The ID of the snapshot with this name, or null if there is none.</returns>
    public async Task<ulong?> FindAsync(string volume, string name, CancellationToken cancellationToken) =>
        (await volumes.GetOmapAsync([GetNameKey(volume, name)], cancellationToken).NoContext()).Values.FirstOrDefault() is { } number
            ? ulong.Parse(Encoding.UTF8.GetString(number), NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture)
            : null;

    /// <summary>Names a snapshot that has no record yet.</summary>
    /// <returns>False if the name is in use or the snapshot already has a record.</returns>
    public Task<bool> TrySetNameAsync(string volume, ulong snapshot, string name, CancellationToken cancellationToken) =>
        volumes.TryOperateAsync(
            new ObjectOperation()
                .CompareOmap(GetNameKey(volume, name), ValueComparison.Equal, default)
                .CompareOmap(GetRecordKey(volume, snapshot), ValueComparison.Equal, default)
                .SetOmap(
                [
                    VolumeDirectory.CreateEntry(GetNameKey(volume, name), Encoding.UTF8.GetBytes(FormatSnapshotId(snapshot))),
                    VolumeDirectory.CreateEntry(
                        GetRecordKey(volume, snapshot), new SnapshotRecord { Snapshot = snapshot, Name = name }.ToByteArray()),
                ]),
            cancellationToken);

    /// <summary>Updates a snapshot's record, retrying if another client changed it concurrently.</summary>
    /// <param name="change">Modifies the record that it is given. It may be called more than once.</param>
    public async Task UpdateAsync(
        string volume, ulong snapshot, Func<SnapshotRecord, Task> change, CancellationToken cancellationToken)
    {
        string key = GetRecordKey(volume, snapshot);
        while (true)
        {
            byte[] before = (await volumes.GetOmapAsync([key], cancellationToken).NoContext()).Values.FirstOrDefault() ?? [];
            SnapshotRecord record = SnapshotRecord.Parser.ParseFrom(before);
            record.Snapshot = snapshot;
            await change(record).NoContext();
            if (await volumes.TryOperateAsync(
                new ObjectOperation()
                    .CompareOmap(key, ValueComparison.Equal, before)
                    .SetOmapForReclaim([VolumeDirectory.CreateEntry(key, record.ToByteArray())]),
                cancellationToken).NoContext())
            {
                return;
            }
        }
    }

    /// <summary>Removes the records of deleted snapshots.</summary>
    public async Task RemoveRecordsAsync(string volume, IEnumerable<SnapshotRecord> removed, CancellationToken cancellationToken)
    {
        foreach (SnapshotRecord[] batch in removed.Chunk(PageEntries))
        {
            IEnumerable<string> keys = batch.SelectMany(r => new[] { GetRecordKey(volume, r.Snapshot), GetNameKey(volume, r.Name) });
            await volumes.TryOperateAsync(new ObjectOperation().RemoveOmapKeys(keys), cancellationToken).NoContext();
        }
    }

    private static string GetRecordKey(string volume, ulong snapshot) => GetRecordKey(volume, FormatSnapshotId(snapshot));

    private static string GetRecordKey(string volume, string digits) => $"{RecordPrefix}{volume}/{digits}";

    private static string GetNameKey(string volume, string name) => $"snapshot-name/{volume}/{name}";

    private static string FormatSnapshotId(ulong snapshot) => snapshot.ToString("x16", CultureInfo.InvariantCulture);
}
