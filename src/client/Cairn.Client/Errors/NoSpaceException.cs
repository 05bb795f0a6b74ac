namespace Cairn.Client;

/// <summary>The cluster or an OSD of the PG is full, or the pool's quota is exceeded. Removals still work.</summary>
/// <param name="message">The error message.</param>
/// <param name="status">The specific error code.</param>
public sealed class NoSpaceException(string message, CairnStatus status) : CairnException(status, message);
