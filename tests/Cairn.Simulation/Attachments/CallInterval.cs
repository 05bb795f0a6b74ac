namespace Cairn.Simulation.Attachments;

/// <summary>The simulated time within which a call has taken effect, if it has done so at all.</summary>
internal sealed class CallInterval(long startUs)
{
    public long StartUs => startUs;

    /// <summary>The end is open while the call may still take effect, as after its process was killed.</summary>
    public long EndUs { get; private set; } = long.MaxValue;

    public bool HasEnded => EndUs != long.MaxValue;

    /// <summary>Records that the call has taken effect by this time. An earlier end is kept.</summary>
    public void EndBy(long timeUs) => EndUs = Math.Min(EndUs, timeUs);

    public bool Precedes(CallInterval other) => EndUs < other.StartUs;

    public override string ToString() => HasEnded ? $"{StartUs} to {EndUs} us" : $"since {StartUs} us";
}
