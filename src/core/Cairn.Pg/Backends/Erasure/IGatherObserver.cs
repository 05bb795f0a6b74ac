namespace Cairn.Pg.Backends.Erasure;

/// <summary>An operation that waits for a <see cref="GatherOp"/>.</summary>
internal interface IGatherObserver
{
    /// <summary>
    /// Called once, when the gather has succeeded or failed. That is always in a later input than the one that started
    /// it. It is not called if the interval ends first.
    /// </summary>
    void OnGathered(GatherResult result);
}
