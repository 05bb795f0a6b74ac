namespace Cairn.Client;

/// <summary>An object returned by a listing.</summary>
/// <param name="Name">The object name.</param>
/// <param name="Namespace">The namespace within the pool. Empty for the default namespace.</param>
public readonly record struct ListedObject(string Name, string Namespace);
