using System.Text;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Workloads;

namespace Cairn.Simulation.Remedies;

/// <summary>A client that overwrites whole objects. Their sizes are constant, so that the pool does not grow.</summary>
internal sealed class ObjectWriter
{
    public const int ObjectBytes = 256;

    private const int ObjectsPerPg = 3;
    private const long WriteGapMaxUs = 600_000;

    private readonly SimCluster _simCluster;
    private readonly SeededRandom _random;
    private readonly ClientProcess _client;
    private readonly List<TrackedObject> _objects = [];

    /// <summary>Starts writing the first version of each object.</summary>
    public ObjectWriter(SimCluster simCluster, SeededRandom random)
    {
        _simCluster = simCluster;
        _random = random;
        _client = simCluster.AddClient();
        for (int i = 0; i < ObjectsPerPg * simCluster.Options.PgCount; i++)
        {
            var id = new ObjectId(Simulation.PoolId, "", $"object-{i}");
            var tracked = new TrackedObject(id, simCluster.Monitor.Map.ObjectToPg(id.Pool, id.Hash));
            _objects.Add(tracked);
            StartWriteIfIdle(tracked);
        }
    }

    /// <summary>Reports each write that has succeeded, with the time at which it was sent.</summary>
    public event Action<TrackedObject, long>? Acknowledged;

    public IReadOnlyList<TrackedObject> Objects => _objects;

    public int Writes { get; private set; }

    public bool IsIdle => _client.UnfinishedTasks == 0;

    /// <summary>Overwrites random objects until the given time. A write that is blocked does not delay the others.</summary>
    public void WriteUntil(long endUs)
    {
        if (_simCluster.Events.NowUs >= endUs)
        {
            return;
        }

        StartWriteIfIdle(_random.Pick(_objects));
        _simCluster.Events.Schedule(_random.NextInRange(0, WriteGapMaxUs), () => WriteUntil(endUs));
    }

    /// <summary>Starts reading every object, and reports each reply.</summary>
    public void ReadAll(Action<TrackedObject, OsdOpReply> onRead)
    {
        foreach (TrackedObject target in _objects)
        {
            _client.Start(async () => onRead(target, await _client.ApplyAsync(target.Id, new ReadOp(0, 0))));
        }
    }

    public void StartWriteIfIdle(TrackedObject target)
    {
        if (target.IsBeingWritten)
        {
            return;
        }

        Writes++;
        byte[] content = Encoding.ASCII.GetBytes($"write {Writes}".PadRight(ObjectBytes, (char)('a' + (Writes % 26))));
        target.ValidContents.Add(content);
        target.IsBeingWritten = true;
        _client.Start(() => WriteAsync(target, content));
    }

    private async Task WriteAsync(TrackedObject target, byte[] content)
    {
        long sentUs = _simCluster.Events.NowUs;
        OsdOpReply reply = await _client.ApplyAsync(target.Id, new WriteFullOp(content));
        _simCluster.Trace($"client: write of {target.Id} in pg {target.Pg}: {reply.Status} {reply.Version}");
        target.IsBeingWritten = false;
        if (reply.Status == OpStatus.Ok)
        {
            target.OnAcknowledged(reply.Version, content, _simCluster.Events.NowUs);
            Acknowledged?.Invoke(target, sentUs);
        }
    }
}
