using Cairn.Objects.Operations;

namespace Cairn.Pg.Clients;

/// <summary>Counts client I/O since the PG was loaded on this OSD.</summary>
internal sealed class ClientIoCounters
{
    private bool _hasChanged;

    public long ReadOps { get; private set; }

    public long WriteOps { get; private set; }

    public long ReadBytes { get; private set; }

    public long WriteBytes { get; private set; }

    public void RecordRead(IReadOnlyList<StepResult> results)
    {
        _hasChanged = true;
        ReadOps++;
        foreach (StepResult result in results)
        {
            ReadBytes += result.Data.Length;
        }
    }

    public void RecordWrite(long bytes)
    {
        _hasChanged = true;
        WriteOps++;
        WriteBytes += bytes;
    }

    /// <summary>Returns whether the counters have changed since the last call.</summary>
    public bool TestAndClearChanged()
    {
        bool hasChanged = _hasChanged;
        _hasChanged = false;
        return hasChanged;
    }
}
