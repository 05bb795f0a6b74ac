using Cairn.Cli.Shell;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Cli.Tests.Watch;

public sealed class WatchCommandTests
{
    [Fact]
    public async Task Each_event_is_shown_once_regardless_of_its_time_and_monitor()
    {
        await using CliFixture world = new();
        int calls = 0;
        world.Monitor.OnWatch = async (_, watcher) =>
        {
            // All events of one commit have the same timestamp.
            await SendAsync(watcher, (1000, "osd.9 down"), (1000, "osd.10 down"));
            if (++calls == 1)
            {
                throw new RpcException(new Grpc.Core.Status(StatusCode.Cancelled, "simulated hung monitor"));
            }

            await SendAsync(watcher, (1000, "osd.11 down"), (2000, "health"), (1999, "osd.9 up"));
            throw new RpcException(new Grpc.Core.Status(StatusCode.PermissionDenied, "enough"));
        };
        (int code, string output, string error) = await world.RunAsync("watch");
        Assert.Equal(
            ["osd.9 down", "osd.10 down", "osd.11 down", "health", "osd.9 up"],
            output.Trim().Split('\n').Select(static l => l[l.IndexOf("   ", StringComparison.Ordinal)..].Trim())
        );
        ErrorAssert.Printed(ErrorCode.PermissionDenied, error, "enough");
        Assert.Equal(ExitCode.Failed, code);
    }

    private static async Task SendAsync(
        IServerStreamWriter<ClusterEvent> watcher,
        params (long UnixMs, string Message)[] events
    )
    {
        foreach ((long unixMs, string message) in events)
        {
            await watcher.WriteAsync(
                new ClusterEvent
                {
                    UnixMs = unixMs,
                    Message = message,
                    Osd = -1,
                }
            );
        }
    }
}
