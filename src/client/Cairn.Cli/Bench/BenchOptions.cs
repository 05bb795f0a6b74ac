namespace Cairn.Cli.Bench;

/// <summary>In which order the operations of a run go over its objects.</summary>
internal enum BenchPattern
{
    /// <summary>One piece after the other, one object after the other.</summary>
    Sequential,

    /// <summary>Any piece of any object.</summary>
    Random,

    /// <summary>As <see cref="Random"/>, on objects that were written whole before the clock starts.</summary>
    Overwrite,
}

/// <summary>What `cairn bench` was asked to do.</summary>
internal sealed record BenchOptions
{
    /// <summary>Objects are called NAME.0, NAME.1, ...</summary>
    public required string Name { get; init; }

    /// <summary>The size of an object.</summary>
    public required int Size { get; init; }

    /// <summary>The size of an operation, which divides <see cref="Size"/>.</summary>
    public required int OpSize { get; init; }

    /// <summary>Operations at a time, over all clients.</summary>
    public required int InFlight { get; init; }

    /// <summary>How long to run. With zero, the run covers each piece once.</summary>
    public required TimeSpan Duration { get; init; }

    /// <summary>Runs this long before it is measured.</summary>
    public TimeSpan WarmUp { get; init; }

    /// <summary>How many distinct objects there are, or 0 for no limit. If time is left, the run starts over with the first.</summary>
    public long Objects { get; init; }

    public BenchPattern Pattern { get; init; }

    /// <summary>Clients, each with connections of its own.</summary>
    public int Threads { get; init; } = 1;

    /// <summary>Objects are spread over this many.</summary>
    public int Namespaces { get; init; } = 1;

    public int PiecesPerObject => Size / OpSize;
}
