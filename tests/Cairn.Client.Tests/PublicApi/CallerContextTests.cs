using System.Collections.Concurrent;
using Cairn.Client.Tests.Fakes;

namespace Cairn.Client.Tests.PublicApi;

/// <summary>
/// The library never resumes on the caller's synchronization context, whose thread may be blocked waiting for it.
/// </summary>
public class CallerContextTests
{
    [Fact]
    public Task A_write_that_has_to_connect_does_not_use_the_context() =>
        AssertContextIsUnusedAsync(static pool => pool.WriteFullAsync("a", new byte[1]));

    [Fact]
    public Task A_listing_does_not_use_the_context() =>
        AssertContextIsUnusedAsync(static pool =>
            pool.ListObjectsAsync().GetAsyncEnumerator().MoveNextAsync().AsTask()
        );

    [Fact]
    public Task A_snapshot_does_not_use_the_context() =>
        AssertContextIsUnusedAsync(static pool => pool.CreateSnapshotAsync());

    [Fact]
    public Task A_striped_upload_does_not_use_the_context() =>
        AssertContextIsUnusedAsync(static pool =>
            new StripedObject(pool, "a").UploadAsync(new MemoryStream(new byte[3 * StripedObject.ObjectSize]))
        );

    private static async Task AssertContextIsUnusedAsync(Func<PoolContext, Task> start)
    {
        await using FakeCluster cluster = new();
        RecordingContext context = new();
        SynchronizationContext? previous = SynchronizationContext.Current;
        SynchronizationContext.SetSynchronizationContext(context);
        Task call;
        try
        {
            call = start(cluster.Pool);
        }
        finally
        {
            SynchronizationContext.SetSynchronizationContext(previous);
        }

        await call.WaitAsync(Hang.Limit);
        Assert.Empty(context.Posts);
    }

    private sealed class RecordingContext : SynchronizationContext
    {
        public ConcurrentQueue<string> Posts { get; } = new();

        public override void Post(SendOrPostCallback d, object? state)
        {
            Posts.Enqueue(Environment.StackTrace);
            base.Post(d, state);
        }
    }
}
