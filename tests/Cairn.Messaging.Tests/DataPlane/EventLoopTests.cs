using System.Collections.Concurrent;
using System.Net;
using System.Runtime.CompilerServices;
using System.Threading.Channels;
using Cairn.Common;
using Cairn.Hosting.Listening;
using Cairn.Linux;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.DataPlane.Loops;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Messaging.Tests.DataPlane;

public class EventLoopTests : IDisposable
{
    private static readonly EntityName Osd = EntityName.Osd(3);
    private static readonly TimeSpan Limit = Hang.Limit;
    private readonly TestCluster _cluster;

    public EventLoopTests()
        : this(localSockets: false) { }

    protected EventLoopTests(bool localSockets) => _cluster = new TestCluster(localSockets);

    public void Dispose()
    {
        _cluster.Dispose();
        GC.SuppressFinalize(this);
    }

    [Fact]
    public async Task A_connection_that_moves_to_another_loop_loses_no_frames()
    {
        const uint Frames = 5000;
        EventLoop[] loops = [new("test-0"), new("test-1")];
        ConcurrentQueue<uint> seen = new();
        HashSet<int> ranOn = [];
        TaskCompletionSource all = new(TaskCreationOptions.RunContinuationsAsynchronously);
        RecordingHandler server = new(
            (connection, frame, _) =>
            {
                uint epoch = ((MapNoticeFrame)frame).Epoch.Value;
                seen.Enqueue(epoch);
                lock (ranOn)
                {
                    ranOn.Add(Array.FindIndex(loops, static l => l.IsCurrent));
                }

                connection.Send(frame);
                if (epoch % 100 == 0)
                {
                    connection.MoveToEventLoop(loops[epoch / 100 % 2]);
                }

                if (epoch == Frames)
                {
                    all.SetResult();
                }
            }
        );
        await using DataListener listener = Listen(server);
        RecordingHandler client = new();
        DataConnection connection = await ConnectAsync(listener, client);
        for (uint i = 1; i <= Frames; i++)
        {
            connection.Send(new MapNoticeFrame(new Epoch(i)));
            // Drain the stream periodically, so that the new loop has to detect the next data itself.
            if (i % 250 == 0)
            {
                for (uint j = i - 249; j <= i; j++)
                {
                    Assert.Equal(j, Assert.IsType<MapNoticeFrame>((await client.NextAsync()).Frame).Epoch.Value);
                }
            }
        }

        await all.Task.WaitAsync(Limit, TestContext.Current.CancellationToken);
        Assert.Equal(Enumerable.Range(1, (int)Frames).Select(static i => (uint)i), seen);
        Assert.Superset(new HashSet<int> { 0, 1 }, ranOn);
        connection.Close();
    }

    [Fact]
    public async Task Work_queued_by_other_threads_runs_in_order_on_the_loop_thread()
    {
        const int Count = 20_000;
        EventLoop loop = new("test-work");
        List<int> done = [];
        TaskCompletionSource all = new(TaskCreationOptions.RunContinuationsAsynchronously);
        for (int i = 0; i < Count; i++)
        {
            int number = i;
            loop.Queue(
                new DelegateLoopWork(() =>
                {
                    done.Add(loop.IsCurrent ? number : -1);
                    if (number == Count - 1)
                    {
                        all.SetResult();
                    }
                })
            );
        }

        await all.Task.WaitAsync(Limit, TestContext.Current.CancellationToken);
        Assert.Equal(Enumerable.Range(0, Count), done);
    }

    [Fact]
    public async Task Sends_are_deferred_to_the_end_of_the_iteration()
    {
        const int Frames = 200;
        RecordingHandler server = new();
        await using DataListener listener = Listen(server);
        DataConnection connection = await ConnectAsync(listener, new RecordingHandler());
        ConcurrentQueue<long> sends = new();
        TaskCompletionSource sent = new(TaskCreationOptions.RunContinuationsAsynchronously);
        EventLoop loop = new("test-turn");
        loop.Queue(
            new DelegateLoopWork(() =>
            {
                for (uint i = 0; i < Frames; i++)
                {
                    connection.Send(
                        new MapNoticeFrame(new Epoch(i + 1)),
                        i == Frames - 1 ? new Callback(() => sent.SetResult()) : null
                    );
                }

                // Nothing is sent before the iteration ends.
                sends.Enqueue(connection.QueuedBytes);
            })
        );
        await sent.Task.WaitAsync(Limit, TestContext.Current.CancellationToken);
        Assert.Equal(Frames * 256, Assert.Single(sends));
        for (int i = 0; i < Frames; i++)
        {
            await server.NextAsync();
        }

        connection.Close();
    }

    [Fact]
    public async Task Frames_that_arrive_while_replies_are_pending_are_handled_before_the_replies_are_sent()
    {
        bool hasFollowed = false,
            hadFollowedWhenSent = false;
        var (hello, begin, follow) = (
            new MapNoticeFrame(new Epoch(1)),
            new MapNoticeFrame(new Epoch(2)),
            new MapNoticeFrame(new Epoch(3))
        );
        DataConnection? quiet = null;
        EventLoop loop = new("test-follow"); // Other tests would use up the polls of the shared loop.
        Channel<bool> wasSentByLoop = Channel.CreateUnbounded<bool>();
        TaskCompletionSource sent = new(TaskCreationOptions.RunContinuationsAsynchronously);
        RecordingHandler server = new(
            (connection, frame, _) =>
            {
                if (((MapNoticeFrame)frame).Epoch == hello.Epoch)
                {
                    connection.MoveToEventLoop(loop);
                    connection.Send(frame, new Callback(() => wasSentByLoop.Writer.TryWrite(loop.IsCurrent)));
                }
                else if (((MapNoticeFrame)frame).Epoch == begin.Epoch)
                {
                    connection.Send(
                        frame,
                        new Callback(() =>
                        {
                            hadFollowedWhenSent = hasFollowed;
                            sent.SetResult();
                        })
                    );
                    // Send from a thread outside any iteration, over an otherwise idle connection, so that the frame
                    // arrives before this loop sends anything.
                    Thread sender = new(() => quiet!.Send(follow));
                    sender.Start();
                    sender.Join();

                    // A TCP segment may be delivered after the send has returned, even on loopback.
                    WaitForPendingEvent(loop);
                }
                else
                {
                    hasFollowed = true;
                }
            }
        );
        await using DataListener listener = Listen(server);
        RecordingHandler client = new();
        quiet = await ConnectAsync(listener, client);
        DataConnection other = await ConnectAsync(listener, client);
        foreach (DataConnection connection in new[] { quiet, other })
        {
            do
            {
                // The first frames are handled on another thread. Until that thread has finished sending, it also sends
                // later replies, without waiting for this loop.
                connection.Send(hello);
                await client.NextAsync();
            } while (!await wasSentByLoop.Reader.ReadAsync(TestContext.Current.CancellationToken));
        }

        other.Send(begin);
        await sent.Task.WaitAsync(Limit, TestContext.Current.CancellationToken);
        Assert.True(hadFollowedWhenSent);
        other.Close();
        quiet.Close();
    }

    [Fact]
    public void An_iteration_runs_all_its_work_before_it_sends()
    {
        List<string> done = [];
        LoopIteration.Begin();
        LoopIteration.TryDeferSend(new DelegateLoopWork(() => done.Add("sent")));
        LoopIteration.TryDefer(
            new DelegateLoopWork(() =>
            {
                done.Add("work");
                LoopIteration.TryDefer(new DelegateLoopWork(() => done.Add("what came of it")));
            })
        );
        LoopIteration.End();
        Assert.Equal(["work", "what came of it", "sent"], done);
    }

    private DataListener Listen(IFrameHandler handler) =>
        new(
            _cluster.CreateOptions(Osd),
            new IPEndPoint(IPAddress.Loopback, 0),
            _ => handler,
            _ => null,
            NullLogger.Instance
        );

    private Task<DataConnection> ConnectAsync(DataListener listener, IFrameHandler handler) =>
        new DataConnector(_cluster.CreateOptions(EntityName.Client("admin"))).ConnectAsync(
            listener.Address,
            Osd,
            handler,
            CancellationToken.None
        );

    /// <summary>An epoll instance is itself readable while it has events, which it keeps.</summary>
    private static void WaitForPendingEvent(EventLoop loop)
    {
        int watcher = Epoll.Create();
        using SafeFileHandle owner = new(watcher, ownsHandle: true);
        Epoll.Register(watcher, GetEpoll(loop), Epoll.Readable, 0);
        while (Epoll.Wait(watcher, new byte[Epoll.EventBytes], Timeout.Infinite) <= 0) { }
    }

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_epoll")]
    private static extern ref int GetEpoll(EventLoop loop);

    private sealed class Callback(Action dispose) : IDisposable
    {
        public void Dispose() => dispose();
    }
}
