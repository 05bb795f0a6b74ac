namespace Cairn.Store.Devices;

/// <summary>The metadata of a file on a raw device, without its name. Readers need no lock.</summary>
internal sealed class DeviceInode
{
    private volatile AllocationUnitRange[] _runs = [];

    /// <summary>The file's length. The runs grow first, so they cover any length that was read before them.</summary>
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

    public void Append(AllocationUnitRange run) =>
        _runs =
            _runs is [.. var others, var last] && last.End == run.Start
                ? [.. others, last with { Count = last.Count + run.Count }]
                : [.. _runs, run];
}
