namespace Cairn.Messaging.DataPlane;

/// <summary>
/// Sends issued by continuations that run on an event loop. They are deferred briefly so that they can be batched.
/// </summary>
public interface IDeferredSender
{
    /// <summary>
    /// Gives the owner an opportunity to send. The loop calls this after each iteration until it returns true.
    /// </summary>
    /// <param name="isDue">Whether the sends have been deferred for a millisecond and must be sent now.</param>
    /// <returns>Whether they were sent.</returns>
    bool TrySend(bool isDue);
}
