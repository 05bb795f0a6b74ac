using System.Net.Sockets;
using Grpc.Core;

namespace Cairn.Cluster.Tests.Hostile;

/// <summary>Runs an attack again whenever a daemon has ended it.</summary>
internal static class AttackLoop
{
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(500);

    /// <summary>
    /// Runs the given number of concurrent instances of an attack, restarting each whenever the daemon terminates it.
    /// </summary>
    public static Task RunConcurrentlyAsync(int count, Func<CancellationToken, Task> attack, CancellationToken stop)
    {
        // The delay grows with the number of instances, which limits their combined rate of restarts.
        TimeSpan delay = RetryDelay * (1 + (count / 200.0));
        var instances = new Task[count];
        for (int i = 0; i < count; i++)
        {
            instances[i] = Task.Run(() => RepeatAsync(attack, delay, stop));
        }

        return Task.WhenAll(instances);
    }

    /// <summary>Keeps the given number of requests in flight. Each gets a number that no other has.</summary>
    public static Task FloodAsync(int count, Func<long, CancellationToken, Task> send, CancellationToken stop)
    {
        long sent = 0;
        return RunConcurrentlyAsync(count, SendRepeatedlyAsync, stop);

        async Task SendRepeatedlyAsync(CancellationToken token)
        {
            while (!token.IsCancellationRequested)
            {
                await send(Interlocked.Increment(ref sent), token);
            }
        }
    }

    private static async Task RepeatAsync(Func<CancellationToken, Task> attack, TimeSpan delay, CancellationToken stop)
    {
        while (!stop.IsCancellationRequested)
        {
            try
            {
                await attack(stop);
            }
            catch (Exception e) when (IsEndOfAttack(e))
            {
                // The daemon defended itself, or the attack was stopped.
            }

            // Task.WhenAny does not throw if the delay is canceled.
            await Task.WhenAny(Task.Delay(delay, stop));
        }
    }

    private static bool IsEndOfAttack(Exception e) =>
        e is IOException or SocketException or RpcException or HttpRequestException or OperationCanceledException;
}
