namespace Cairn.Objects.Operations;

/// <summary>The properties of a kind of step that code other than its executor needs to know.</summary>
[Flags]
public enum StepTraits
{
    /// <summary>It only asserts something.</summary>
    None = 0,

    /// <summary>It may change the object.</summary>
    Writes = 1,

    /// <summary>
    /// It returns something. The PG log does not keep that: when an operation that also writes is sent again, its client must be told that
    /// the results are lost.
    /// </summary>
    Returns = 2,

    /// <summary>
    /// The step uses the object's data or size. On the first piece of a striped file it would mistake a part for the whole.
    /// </summary>
    TakesData = 4,

    /// <summary>The step needs no space, so a full cluster still allows it.</summary>
    FreesSpace = 8,

    /// <summary>The step takes almost no space and is needed to free some, so a full cluster allows it too.</summary>
    MakesRoom = 32,

    /// <summary>The step applies to a PG. Its operation names no object and has no other step.</summary>
    OfPg = 16,
}
