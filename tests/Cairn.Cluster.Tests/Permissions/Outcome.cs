namespace Cairn.Cluster.Tests.Permissions;

/// <summary>How a server has treated a key's request.</summary>
internal enum Outcome
{
    Denied,

    /// <summary>The key has a right for this kind of request, but not for every target or argument.</summary>
    Limited,

    /// <summary>The request was authorized. It may have failed for another reason.</summary>
    Allowed,
}
