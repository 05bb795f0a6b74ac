namespace Cairn.Store.Devices;

/// <summary>The metadata of a file on a raw device, without its name. Readers need no lock.</summary>
internal sealed class DeviceInode
{
    private volatile AllocationUnitRange[] _runs = [];

    /// <summary>
    /// The file's length. The runs are extended before the length is, so a reader that reads the length first and the
    /// runs second gets runs that cover that length.
    /// </summary>
    public long Length
    {
        get => Volatile.Read(ref field);
        set => Volatile.Write(ref field, value);
    }

    /// <summary>The file's runs of allocation units. The array is replaced when the file grows.</summary>
    public AllocationUnitRange[] Runs
    {
        get => _runs;
        set => _runs = value;
    }

    public int Units => _runs.Sum(static r => r.Count);

    /// <summary>The number of the directory's last change to this file.</summary>
    public long LastChange
    {
        get => Volatile.Read(ref field);
        set => Volatile.Write(ref field, value);
    }

    /// <summary>Adds units to the end of the file, and merges them into its last run if they are adjacent.</summary>
    public void Append(AllocationUnitRange run)
    {
        AllocationUnitRange[] runs = _runs;
        bool continuesLastRun = runs.Length > 0 && runs[^1].End == run.Start;
        if (continuesLastRun)
        {
            var merged = new AllocationUnitRange(runs[^1].Start, runs[^1].Count + run.Count);
            _runs = [.. runs[..^1], merged];
        }
        else
        {
            _runs = [.. runs, run];
        }
    }
}
