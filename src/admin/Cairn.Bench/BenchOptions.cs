namespace Cairn.Bench;

/// <summary>The order in which a benchmark run accesses its objects.</summary>
public enum BenchPattern
{
    /// <summary>Chunk by chunk, object by object.</summary>
    Sequential,

    /// <summary>A random chunk of a random object.</summary>
    Random,

    /// <summary>Like <see cref="Random"/>, on objects that are prefilled before the measurement starts.</summary>
    Overwrite,
}

/// <summary>The parameters of a benchmark run.</summary>
public sealed record BenchOptions
{
    /// <summary>The object name prefix. Objects are named NAME.0, NAME.1 and so on.</summary>
    public required string Name { get; init; }

    /// <summary>The size of an object.</summary>
    public required int Size { get; init; }

    /// <summary>The size of an operation, which divides <see cref="Size"/>, or 0 for the same size.</summary>
    public required int OpSize { get; init; }

    /// <summary>The number of concurrent operations across all clients.</summary>
    public required int InFlight { get; init; }

    /// <summary>The duration of the run. If zero, the run accesses each chunk once.</summary>
    public required TimeSpan Duration { get; init; }

    /// <summary>How long the workload runs before the measurement starts.</summary>
    public TimeSpan WarmUp { get; init; }

    /// <summary>
    /// The number of distinct objects, or 0 for no limit. If time remains, the run starts over with the first object.
    /// </summary>
    public long Objects { get; init; }

    /// <summary>The order of accesses.</summary>
    public BenchPattern Pattern { get; init; }

    /// <summary>The number of clients, each with its own connections.</summary>
    public int Threads { get; init; } = 1;

    /// <summary>The number of namespaces that the objects are spread over.</summary>
    public int Namespaces { get; init; } = 1;

    internal int ChunksPerObject => Size / OpSize;
}
