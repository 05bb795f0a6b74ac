using Cairn.Store.Index;

namespace Cairn.Store.Catalog;

/// <summary>
/// Adds up the records of one omap in steps, while writes to it continue. A write to a record that has been passed
/// adjusts the sum, and a later step sees any other write. The sum and the scans change only under the store's lock.
/// </summary>
internal sealed class OmapMeasurement
{
    private const int RecordsPerStep = 1024;

    private readonly OmapOwner _owner;
    private readonly IndexScan _entries;
    private readonly IndexScan _oldValues;
    private long _bytes;
    private long _records;

    public OmapMeasurement(ulong omap, OmapOwner owner)
    {
        Omap = omap;
        _owner = owner;
        RecordKey key = new();
        _entries = key.Begin(RecordKind.Omap).Number(omap).ToScan(AddRecord);
        _oldValues = key.Begin(RecordKind.OmapHistory).Number(omap).ToScan(AddRecord);
    }

    public ulong Omap { get; }

    public bool IsComplete => _entries.IsAtEnd && _oldValues.IsAtEnd;

    /// <summary>The size of the records that have been passed.</summary>
    public OmapSize Size => new(_owner, _bytes);

    /// <summary>Adds up the next records. A small omap needs only one step.</summary>
    /// <param name="scan">A function that runs a scan until it is done.</param>
    public void RunStep(Action<IndexScan> scan)
    {
        Continue(_entries, scan);
        Continue(_oldValues, scan);
    }

    /// <summary>Records that one of the omap's records has grown, or shrunk if the number is negative.</summary>
    public void OnRecordChanged(ReadOnlySpan<byte> recordKey, long addedBytes)
    {
        IndexScan records = (RecordKind)recordKey[0] == RecordKind.Omap ? _entries : _oldValues;
        bool hasBeenPassed = records.IsAtEnd || recordKey.SequenceCompareTo(records.From) < 0;
        if (hasBeenPassed)
        {
            _bytes += addedBytes;
        }
    }

    private static void Continue(IndexScan records, Action<IndexScan> scan)
    {
        if (!records.IsAtEnd)
        {
            records.IsDone = false; // This resumes a stopped scan.
            scan(records);
        }
    }

    /// <returns>False to end the step.</returns>
    private bool AddRecord(ReadOnlySpan<byte> key, ReadOnlySpan<byte> record)
    {
        _bytes += OmapSizeTable.GetRecordBytes(key, record);
        _records++;
        return _records % RecordsPerStep != 0;
    }
}
