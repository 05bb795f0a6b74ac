namespace Cairn.Messaging.DataPlane.Loops;

/// <summary>The known state of one direction of a socket.</summary>
/// <remarks>
/// Events are edge-triggered: epoll reports only changes, so the state must be remembered until the next call. A side
/// resets to <see cref="Unknown"/> before its call, not after it, or an event that arrives during the call would be
/// lost.
/// </remarks>
internal enum Readiness
{
    /// <summary>A call would probably block. An event is raised when that changes.</summary>
    Unknown,

    /// <summary>A call may succeed.</summary>
    Ready,

    /// <summary>
    /// The stream has ended. No further event will report this, so calls continue until one reaches the end, regardless
    /// of how much each returns.
    /// </summary>
    Ended,
}
