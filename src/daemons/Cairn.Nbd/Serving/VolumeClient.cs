using Cairn.Volumes;

namespace Cairn.Nbd.Serving;

/// <summary>A client that uses a volume through one connection.</summary>
/// <param name="findStart">See <see cref="Start"/>. This is costly, so it is called at most once, and only if needed.</param>
internal sealed class VolumeClient(Volume volume, Func<TimeSpan?> findStart)
{
    private readonly Lazy<TimeSpan?> _start = new(findStart);

    public Volume Volume => volume;

    /// <summary>When its process began; null: nobody knows.</summary>
    public TimeSpan? Start => _start.Value;
}
