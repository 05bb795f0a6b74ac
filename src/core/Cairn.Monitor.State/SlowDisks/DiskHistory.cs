using Cairn.Maps;

namespace Cairn.Monitor.State.SlowDisks;

/// <summary>
/// For how long the readings of one disk have agreed. Time without a conclusive reading neither counts nor starts the
/// count again, so pauses in the clients' work do not hide a slow disk.
/// </summary>
/// <param name="state">The OSD's state when the history began. Each change of <see cref="SlowDiskState"/> begins one.</param>
internal sealed class DiskHistory(OsdState state)
{
    public long NormalMs { get; private set; }

    /// <summary>This includes the time for which the disk has been very slow.</summary>
    public long SlowMs { get; private set; }

    public long VerySlowMs { get; private set; }

    /// <summary>For how long the OSD has sent no reports.</summary>
    public long SilentMs { get; private set; }

    /// <summary>The latencies of the last slow reading, or an empty string if a normal one has followed.</summary>
    public string Comparison { get; private set; } = "";

    public bool AppliesTo(OsdState current) =>
        current.CreatedIn == state.CreatedIn && current.SlowDisk == state.SlowDisk;

    public void AddSilence(long elapsedMs) => SilentMs += elapsedMs;

    /// <summary>Discards the time for which the disk has been very slow, because its load explains that.</summary>
    public void ExcuseVerySlow() => VerySlowMs = 0;

    public void Add(DiskReading reading, long elapsedMs)
    {
        SilentMs = 0;
        if (reading.Speed == DiskSpeed.Unknown)
        {
            return;
        }

        bool isNormal = reading.Speed == DiskSpeed.Normal;
        NormalMs = isNormal ? NormalMs + elapsedMs : 0;
        SlowMs = isNormal ? 0 : SlowMs + elapsedMs;
        VerySlowMs = reading.Speed == DiskSpeed.VerySlow ? VerySlowMs + elapsedMs : 0;
        Comparison = reading.Comparison;
    }
}
