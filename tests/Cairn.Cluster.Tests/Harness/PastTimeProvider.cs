namespace Cairn.Cluster.Tests.Harness;

/// <summary>A clock that runs behind, used to create certificates that were issued long ago.</summary>
internal sealed class PastTimeProvider(TimeSpan ago) : TimeProvider
{
    public override DateTimeOffset GetUtcNow() => DateTimeOffset.UtcNow - ago;
}
