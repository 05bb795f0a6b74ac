namespace Cairn.Crush.Mapping.Batch;

/// <summary>The state of one input on its way through a rule. The scalar mapper keeps the same on its stack.</summary>
internal struct Lane
{
    /// <summary>The index of the input, or -1 when there are no more.</summary>
    public int Input;
    public uint X;

    /// <summary>The replica being placed (firstn), or the position (indep).</summary>
    public int Replica;

    /// <summary>The number of positions filled (firstn), or still undecided (indep).</summary>
    public int Count;

    /// <summary>The number of failures for this replica (firstn), or the round (indep).</summary>
    public int Failures;
    public int OuterR;

    /// <summary>Whether the search is below an item that will be chosen if a device is found there.</summary>
    public bool InLeaf;
    public int LeafStart;
    public int LeafFailures;
    public int Candidate;

    /// <summary>The node of the next draw, followed by its attempt number and position.</summary>
    public int Node;
    public int R;
    public int Position;
}
