namespace Cairn.Cluster.Tests.Harness;

/// <summary>A clock that is behind, for certificates that were made long ago.</summary>
internal sealed class TimeAgo(TimeSpan ago) : TimeProvider
{
    public override DateTimeOffset GetUtcNow() => DateTimeOffset.UtcNow - ago;
}
