namespace Cairn.Crush.Mapping.Batch;

/// <summary>The state of one input on its way through a rule. The scalar mapper keeps the same on its stack.</summary>
internal struct Lane
{
    /// <summary>The index of the input, or -1 when there are no more.</summary>
    public int Input;

    /// <summary>The value of the input.</summary>
    public uint X;

    /// <summary>The replica being placed (firstn), or the position (indep).</summary>
    public int Replica;

    /// <summary>The number of positions filled (firstn), or still undecided (indep).</summary>
    public int Count;

    /// <summary>The number of failures for this replica (firstn), or the round (indep).</summary>
    public int Failures;

    /// <summary>The attempt number with which <see cref="Candidate"/> was picked.</summary>
    public int OuterR;

    /// <summary>Whether the search is below an item that will be chosen if a device is found there.</summary>
    public bool IsSearchingForLeaf;

    /// <summary>The node of <see cref="Candidate"/>, at which each search for a device begins.</summary>
    public int LeafStart;

    /// <summary>The number of failed searches for a device below <see cref="Candidate"/>.</summary>
    public int LeafFailures;

    /// <summary>The id of the bucket that will be chosen if a device is found below it.</summary>
    public int Candidate;

    /// <summary>The node of the next draw.</summary>
    public int Node;

    /// <summary>The attempt number of the next draw.</summary>
    public int R;

    /// <summary>The position of the weight set that the next draw uses.</summary>
    public int Position;
}
