using Cairn.Client.Tests.Fakes;
using Cairn.Messaging.DataPlane.Loops;

namespace Cairn.Client.Tests.Objecter;

/// <summary>Tests a client whose connections are on different event loops, as those of a gateway on a large host are.</summary>
public sealed class SeveralLoopsTests
{
    private const int Osds = 3;
    private const int Workers = 32;
    private const int Rounds = 50;

    [Fact]
    public async Task Operations_that_continue_on_any_loop_are_all_sent_and_answered()
    {
        int loops = 0;
        await using FakeCluster cluster = new(Osds, chooseLoop: CreateLoop);

        Task[] workers =
        [
            .. Enumerable.Range(0, Workers).Select(worker => Task.Run(() => WriteAndReadAsync(cluster, worker))),
        ];
        await Task.WhenAll(workers).WaitAsync(Hang.Limit);

        Assert.Equal(Osds, loops);

        EventLoop CreateLoop() => new($"test-loop-{Interlocked.Increment(ref loops)}");
    }

    private static async Task WriteAndReadAsync(FakeCluster cluster, int worker)
    {
        for (int round = 0; round < Rounds; round++)
        {
            string name = $"object-{worker}-{round % 5}";
            byte[] data = [(byte)worker, (byte)round];
            await cluster.Pool.WriteFullAsync(name, data);
            Assert.Equal(data, await cluster.Pool.ReadAsync(name));
        }
    }
}
