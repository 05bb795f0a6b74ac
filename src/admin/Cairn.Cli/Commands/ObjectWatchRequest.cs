namespace Cairn.Cli.Commands;

/// <summary>The arguments of `cairn watch` for an object.</summary>
/// <param name="Name">The name of the object.</param>
/// <param name="Pool">The pool of the object.</param>
/// <param name="Namespace">The namespace of the object.</param>
/// <param name="Reply">The text with which each notification is acknowledged.</param>
/// <param name="ListWatchers">Whether to list the object's watchers instead of watching it.</param>
internal sealed record ObjectWatchRequest(string Name, string Pool, string Namespace, string Reply, bool ListWatchers);
