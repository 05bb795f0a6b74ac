using System.Buffers.Binary;
using System.Collections.Concurrent;
using Cairn.Client;

namespace Cairn.Cluster.Tests.Harness;

/// <summary>
/// Writers that overwrite objects with increasing numbers and record which writes were acknowledged. Afterwards, each
/// object must contain a number that was attempted and is at least the last acknowledged one.
/// </summary>
public sealed class WriteRecorder(PoolContext pool, int writers = 8, int objectsPerWriter = 20, int objectBytes = 4096)
    : IAsyncDisposable
{
    /// <summary>
    /// The pause between writes while the test waits for something else, which leaves CPU time for other clusters.
    /// </summary>
    private const int PauseMs = 50;

    private readonly CancellationTokenSource _stopping = new();
    private readonly ConcurrentDictionary<string, (long Acknowledged, long Attempted)> _objects = new();
    private readonly List<Task> _writers = [];
    private long _acknowledged;

    /// <summary>The writers do not pause until this many writes have been acknowledged.</summary>
    private long _fullSpeedUntil;

    public long Acknowledged => Interlocked.Read(ref _acknowledged);

    public void Start()
    {
        for (int i = 0; i < writers; i++)
        {
            int writer = i;
            _writers.Add(Task.Run(() => WriteAsync(writer)));
        }
    }

    /// <summary>
    /// Waits until the given number of further writes have been acknowledged. Fails the test on timeout.
    /// </summary>
    public Task WaitForMoreAsync(int count)
    {
        long target = Acknowledged + count;

        // The writers stay at full speed beyond the target, because a test usually injects a fault next.
        Interlocked.Exchange(ref _fullSpeedUntil, target + count);
        return Hang.UntilAsync(() => Task.FromResult(Acknowledged), n => n >= target, $"{target} acknowledged writes");
    }

    /// <summary>Stops the writers. Writes that are in flight may or may not be applied.</summary>
    public async Task StopAsync()
    {
        await _stopping.CancelAsync();
        await Task.WhenAll(_writers);
        _writers.Clear();
    }

    /// <summary>Reads every object back.</summary>
    public async Task VerifyAsync(PoolContext from)
    {
        Assert.NotEmpty(_objects);
        foreach ((string name, (long acknowledged, long attempted)) in _objects)
        {
            byte[] data;
            try
            {
                data = await from.ReadAsync(name);
            }
            catch (ObjectNotFoundException) when (acknowledged == 0)
            {
                continue;
            }

            Assert.True(data.Length == objectBytes, $"{name} has {data.Length} bytes");
            long found = BinaryPrimitives.ReadInt64LittleEndian(data);
            Assert.True(found >= acknowledged, $"{name} holds {found}, but {acknowledged} was acknowledged");
            Assert.True(found <= attempted, $"{name} holds {found}, but only {attempted} was attempted");
            Assert.True(
                data.AsSpan().SequenceEqual(CreateContent(name, found)),
                $"{name} contains different bytes from those written"
            );
        }
    }

    public async ValueTask DisposeAsync() => await StopAsync();

    private async Task WriteAsync(int writer)
    {
        for (long number = 1; !_stopping.IsCancellationRequested; number++)
        {
            string name = $"writer{writer}-{number % objectsPerWriter}";
            (long acknowledged, _) = _objects.GetValueOrDefault(name);
            _objects[name] = (acknowledged, number);
            try
            {
                await pool.WriteFullAsync(name, CreateContent(name, number), _stopping.Token);
            }
            catch (OperationCanceledException)
            {
                return;
            }

            _objects[name] = (number, number);
            Interlocked.Increment(ref _acknowledged);
            if (Acknowledged >= Interlocked.Read(ref _fullSpeedUntil))
            {
                await Task.Delay(PauseMs);
            }
        }
    }

    private byte[] CreateContent(string name, long number)
    {
        byte[] data = new byte[objectBytes];
        new Random((name[^1] * 1_000_003) + (int)number).NextBytes(data);
        BinaryPrimitives.WriteInt64LittleEndian(data, number);
        return data;
    }
}
