namespace Cairn.Store.Devices;

/// <summary>The metadata of a file on a raw device, without its name.</summary>
internal sealed class DeviceInode
{
    private volatile UnitRun[] _runs = [];
    private volatile bool _hasChanged;

    public long Length { get; set; }

    /// <summary>This is replaced when the file grows, so that readers need no lock.</summary>
    public UnitRun[] Runs
    {
        get => _runs;
        set => _runs = value;
    }

    public int Units => _runs.Sum(static r => r.Count);

    /// <summary>Whether the length or units have changed since the directory was last made durable.</summary>
    public bool HasChanged
    {
        get => _hasChanged;
        set => _hasChanged = value;
    }
}
