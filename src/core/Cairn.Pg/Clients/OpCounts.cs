using Cairn.Objects.Operations;

namespace Cairn.Pg.Clients;

/// <summary>Counts the clients' I/O since this copy of the PG was loaded.</summary>
internal sealed class OpCounts
{
    private bool _haveGrown;

    public long ReadOps { get; private set; }

    public long WriteOps { get; private set; }

    public long ReadBytes { get; private set; }

    public long WriteBytes { get; private set; }

    public void CountRead(IReadOnlyList<StepResult> results)
    {
        _haveGrown = true;
        ReadOps++;
        foreach (StepResult result in results)
        {
            ReadBytes += result.Data.Length;
        }
    }

    public void CountWrite(long bytes)
    {
        _haveGrown = true;
        WriteOps++;
        WriteBytes += bytes;
    }

    /// <summary>Whether the counters have grown since the last call.</summary>
    public bool HaveGrown()
    {
        bool haveGrown = _haveGrown;
        _haveGrown = false;
        return haveGrown;
    }
}
