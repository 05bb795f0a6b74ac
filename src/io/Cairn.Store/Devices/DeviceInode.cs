namespace Cairn.Store.Devices;

/// <summary>The metadata of a file on a raw device, without its name.</summary>
internal sealed class DeviceInode
{
    private volatile AllocationUnitRange[] _runs = [];
    private volatile bool _isDirty;

    public long Length { get; set; }

    /// <summary>The file's runs of allocation units. The array is replaced when the file grows, so readers need no lock.</summary>
    public AllocationUnitRange[] Runs
    {
        get => _runs;
        set => _runs = value;
    }

    public int Units => _runs.Sum(static r => r.Count);

    /// <summary>Whether the length or units have changed since the directory was last made durable.</summary>
    public bool IsDirty
    {
        get => _isDirty;
        set => _isDirty = value;
    }
}
