using System.Globalization;
using Cairn.Client;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.History;
using Cairn.Simulation.Randomness;

namespace Cairn.Cluster.Tests.Soak;

/// <summary>
/// A client with its own connection and a few concurrent operations, each on an object that it shares with the other
/// clients.
/// </summary>
public sealed class SoakClient : IAsyncDisposable
{
    public const int Objects = 24;

    private const int LargeBytes = 300_000;
    private const int ThinkMaxMs = 60;

    private readonly int _number;
    private readonly CairnClient _connection;
    private readonly PoolContext _pool;
    private readonly SoakHistory _history;
    private readonly string _prefix;
    private readonly SeededRandom _random;
    private readonly OperationMix _mix;
    private readonly byte[]?[] _lastRead = new byte[]?[Objects];
    private readonly CancellationTokenSource _stopping = new();
    private readonly Task _loops;
    private volatile bool _closing;

    private SoakClient(
        int number,
        CairnClient connection,
        PoolContext pool,
        SoakHistory history,
        string prefix,
        SeededRandom random,
        int outstanding
    )
    {
        _number = number;
        _connection = connection;
        _pool = pool;
        _history = history;
        _prefix = prefix;
        _random = random;
        _mix = new OperationMix(random, $"{(char)('a' + (number % 26))}{number}.", LargeBytes);
        _loops = Task.WhenAll(Enumerable.Range(0, outstanding).Select(_ => Task.Run(LoopAsync)));
    }

    /// <param name="outstanding">
    /// The number of concurrent random operations, or 0 for a client that runs only explicit ones.
    /// </param>
    public static async Task<SoakClient> StartAsync(
        int number,
        CairnClientOptions options,
        string pool,
        SoakHistory history,
        string prefix,
        SeededRandom random,
        int outstanding
    )
    {
        CairnClient connection = await CairnClient.ConnectAsync(options);
        return new SoakClient(
            number,
            connection,
            await connection.OpenPoolAsync(pool),
            history,
            prefix,
            random,
            outstanding
        );
    }

    /// <summary>Waits for the operations in flight to complete.</summary>
    /// <exception cref="TimeoutException">Some operations did not complete in time.</exception>
    public async Task FinishAsync(TimeSpan timeout)
    {
        await _stopping.CancelAsync();
        await _loops.WaitAsync(timeout);
    }

    /// <summary>Reads every object, so that any lost acknowledged write is detected.</summary>
    public async Task ReadAllAsync()
    {
        for (int i = 0; i < Objects; i++)
        {
            await ExecuteAsync(i, [new ReadOp(0, 0)]);
        }
    }

    /// <summary>Closes the connection. Operations in flight may or may not be applied.</summary>
    public async ValueTask DisposeAsync()
    {
        _closing = true;
        await _stopping.CancelAsync();
        await _connection.DisposeAsync();
        await _loops;
    }

    private async Task LoopAsync()
    {
        while (!_stopping.IsCancellationRequested)
        {
            int index;
            int thinkMs;
            IReadOnlyList<ObjectOp> steps;
            lock (_random)
            {
                index = _random.NextBelow(Objects);
                bool isLarge = index % 8 == 7;
                steps = _mix.Next(isLarge, _lastRead[index]);
                thinkMs = (int)_random.NextInRange(0, ThinkMaxMs);
            }

            await ExecuteAsync(index, steps);

            // The empty continuation keeps a canceled delay from throwing.
            await Task.Delay(thinkMs, _stopping.Token).ContinueWith(static _ => { }, TaskScheduler.Default);
        }
    }

    private async Task ExecuteAsync(int index, IReadOnlyList<ObjectOp> steps)
    {
        string name = string.Create(CultureInfo.InvariantCulture, $"{_prefix}-{index}");
        Operation operation = _history.RecordInvocation(_number, new ObjectId(_pool.PoolId, "", name), steps);
        try
        {
            OsdOpReply reply = await _pool.ApplyAsync(name, steps, CancellationToken.None);
            if (steps is [ReadOp])
            {
                _lastRead[index] = reply.Results[0].Data.ToArray();
            }

            _history.RecordReply(operation, OpStatus.Ok, reply.Version, reply.Results);
        }
        catch (CairnException e)
        {
            _history.RecordReply(operation, (OpStatus)e.Status, default, []);
        }
        catch (ObjectDisposedException) when (_closing)
        {
            // The operation never received a reply.
        }
    }
}
