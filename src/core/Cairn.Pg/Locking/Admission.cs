namespace Cairn.Pg.Locking;

/// <summary>What a PG has decided about executing a request.</summary>
internal enum Admission
{
    /// <summary>The PG has not been able to serve since the request arrived.</summary>
    Unchecked,

    /// <summary>
    /// No copy of the request has been executed. This holds however long it waits, because it changes to
    /// <see cref="Logged"/> when this primary executes a copy, and another primary makes this one drop the request.
    /// </summary>
    Accepted,

    /// <summary>This or another copy of the request has been added to the log.</summary>
    Logged,

    /// <summary>The request is not in the log, but it may have been executed and dropped from it.</summary>
    InDoubt,
}
