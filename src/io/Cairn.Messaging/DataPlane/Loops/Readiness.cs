namespace Cairn.Messaging.DataPlane.Loops;

/// <summary>What is known of one direction of a socket.</summary>
/// <remarks>
/// Events are edge-triggered: epoll reports only that something has changed, so this has to be remembered until the next call. A side goes
/// back to <see cref="Unknown"/> before its call, not after it: otherwise an event that comes during the call would be lost.
/// </remarks>
internal enum Readiness
{
    /// <summary>A call would probably block. An event will come when that changes.</summary>
    Unknown,

    /// <summary>A call is worth trying.</summary>
    Ready,

    /// <summary>
    /// The stream has ended. No further event will say so, so calls go on until one has reached the end, whatever each of them got.
    /// </summary>
    Ended,
}
