using System.Globalization;
using System.Runtime.CompilerServices;
using System.Text;
using Cairn.Client;
using Cairn.Volumes.Format;
using Google.Protobuf;

namespace Cairn.Volumes.Directory;

/// <summary>
/// The snapshot records in a pool's directory: their names, and which clones need them. The map says which snapshots exist.
/// </summary>
internal sealed class SnapshotDirectory(VolumeDirectory volumes)
{
    private const string RecordPrefix = "snapshot/";
    private const int PageEntries = 500;

    /// <summary>Lists the records of a volume's snapshots, by number. Some may belong to snapshots that are gone.</summary>
    public async Task<IReadOnlyDictionary<ulong, SnapshotRecord>> ListAsync(string volume, CancellationToken cancellationToken)
    {
        Dictionary<ulong, SnapshotRecord> records = [];
        string prefix = RecordKey(volume, "");
        string after = prefix;
        bool more = true;
        while (more)
        {
            OmapPage page = await volumes.GetOmapRangeAsync(after, PageEntries, cancellationToken).ConfigureAwait(false);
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

    /// <summary>Lists the ids of the volumes that have snapshot records.</summary>
    public async IAsyncEnumerable<string> ListVolumesAsync([EnumeratorCancellation] CancellationToken cancellationToken)
    {
        string after = RecordPrefix;
        while ((await volumes.GetOmapRangeAsync(after, 1, cancellationToken).ConfigureAwait(false)).Entries is [var (key, _)]
            && key.StartsWith(RecordPrefix, StringComparison.Ordinal))
        {
            string id = key[RecordPrefix.Length..].Split('/')[0];
            yield return id;
            after = RecordPrefix + id + "0"; // Skip all records of this volume: "0" sorts right after "/".
        }
    }

    /// <returns>The snapshot's record, or null if it has none.</returns>
    public async Task<SnapshotRecord?> GetAsync(string volume, ulong snapshot, CancellationToken cancellationToken) =>
        (await volumes.GetOmapAsync([RecordKey(volume, snapshot)], cancellationToken).ConfigureAwait(false))
            .Values.Select(SnapshotRecord.Parser.ParseFrom).FirstOrDefault();

    /// <returns>The number of the snapshot of this name; null: there is none.</returns>
    public async Task<ulong?> FindAsync(string volume, string name, CancellationToken cancellationToken) =>
        (await volumes.GetOmapAsync([NameKey(volume, name)], cancellationToken).ConfigureAwait(false)).Values.FirstOrDefault() is { } number
            ? ulong.Parse(Encoding.UTF8.GetString(number), NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture)
            : null;

    /// <summary>Names a snapshot that has no record yet.</summary>
    /// <returns>False if the name is taken, or the snapshot has a record already.</returns>
    public Task<bool> TryNameAsync(string volume, ulong snapshot, string name, CancellationToken cancellationToken) =>
        volumes.TryAsync(
            new ObjectOperation()
                .CompareOmap(NameKey(volume, name), ValueComparison.Equal, default)
                .CompareOmap(RecordKey(volume, snapshot), ValueComparison.Equal, default)
                .SetOmap(
                [
                    VolumeDirectory.Entry(NameKey(volume, name), Encoding.UTF8.GetBytes(Digits(snapshot))),
                    VolumeDirectory.Entry(
                        RecordKey(volume, snapshot), new SnapshotRecord { Snapshot = snapshot, Name = name }.ToByteArray()),
                ]),
            cancellationToken);

    /// <summary>Changes a snapshot's record, and retries if somebody else changed it meanwhile.</summary>
    /// <param name="change">Modifies the record that it is given. It may be called more than once.</param>
    public async Task ChangeAsync(
        string volume, ulong snapshot, Func<SnapshotRecord, Task> change, CancellationToken cancellationToken)
    {
        string key = RecordKey(volume, snapshot);
        while (true)
        {
            byte[] before = (await volumes.GetOmapAsync([key], cancellationToken).ConfigureAwait(false)).Values.FirstOrDefault() ?? [];
            SnapshotRecord record = SnapshotRecord.Parser.ParseFrom(before);
            record.Snapshot = snapshot;
            await change(record).ConfigureAwait(false);
            if (await volumes.TryAsync(
                new ObjectOperation()
                    .CompareOmap(key, ValueComparison.Equal, before)
                    .SetOmapToMakeRoom([VolumeDirectory.Entry(key, record.ToByteArray())]),
                cancellationToken).ConfigureAwait(false))
            {
                return;
            }
        }
    }

    /// <summary>Forgets snapshots that are gone.</summary>
    public async Task ForgetAsync(string volume, IEnumerable<SnapshotRecord> gone, CancellationToken cancellationToken)
    {
        foreach (SnapshotRecord[] some in gone.Chunk(PageEntries))
        {
            IEnumerable<string> keys = some.SelectMany(r => new[] { RecordKey(volume, r.Snapshot), NameKey(volume, r.Name) });
            await volumes.TryAsync(new ObjectOperation().RemoveOmapKeys(keys), cancellationToken).ConfigureAwait(false);
        }
    }

    private static string RecordKey(string volume, ulong snapshot) => RecordKey(volume, Digits(snapshot));

    private static string RecordKey(string volume, string digits) => $"{RecordPrefix}{volume}/{digits}";

    private static string NameKey(string volume, string name) => $"snapshot-name/{volume}/{name}";

    private static string Digits(ulong snapshot) => snapshot.ToString("x16", CultureInfo.InvariantCulture);
}
