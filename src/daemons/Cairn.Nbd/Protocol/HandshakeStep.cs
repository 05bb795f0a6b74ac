using System.Collections.Immutable;

namespace Cairn.Nbd.Protocol;

/// <summary>What the server is to do next in a handshake, after it has sent <paramref name="Reply"/>.</summary>
internal abstract record HandshakeStep(ReadOnlyMemory<byte> Reply);

/// <summary>Reads on.</summary>
internal sealed record ReadOn(ReadOnlyMemory<byte> Reply) : HandshakeStep(Reply);

/// <summary>Looks for an export, and tells <see cref="Handshake.Found"/> or <see cref="Handshake.Refuse"/>.</summary>
/// <param name="IsToUse">The client wants to use it, not only to know of it.</param>
/// <param name="HasToTellSnapshots">The client asks for <see cref="ExportInfo.Snapshots"/>, which take extra work to list.</param>
internal sealed record FindExport(string Name, bool IsToUse, bool HasToTellSnapshots = false)
    : HandshakeStep(default(ReadOnlyMemory<byte>));

/// <summary>Lists the exports for <see cref="Handshake.Listed"/>.</summary>
internal sealed record ListExports() : HandshakeStep(default(ReadOnlyMemory<byte>));

/// <summary>Starts TLS, and says so with <see cref="Handshake.TlsStarted"/>.</summary>
internal sealed record UpgradeToTls(ReadOnlyMemory<byte> Reply) : HandshakeStep(Reply);

/// <summary>Serves the export that was found last.</summary>
internal sealed record Transmit(ReadOnlyMemory<byte> Reply, Terms Terms) : HandshakeStep(Reply);

/// <summary>Closes the connection.</summary>
internal sealed record HangUp(ReadOnlyMemory<byte> Reply) : HandshakeStep(Reply);

/// <summary>What client and server agreed on.</summary>
/// <param name="Structured">Structured replies: reads are answered in chunks, and errors carry a message.</param>
/// <param name="HasAllocation">The client may ask where the export holds data (<c>base:allocation</c>).</param>
internal readonly record struct Terms(bool Structured, bool HasAllocation)
{
    /// <summary>The client may ask what changed since these snapshots (<c>qemu:dirty-bitmap:NAME</c>).</summary>
    public ImmutableArray<ChangeContext> Changes { get; init; }

    /// <summary>Whether the client may ask for block status.</summary>
    public bool HasContexts => HasAllocation || !Changes.IsDefaultOrEmpty;
}

/// <param name="Id">Names the context in answers.</param>
/// <param name="Since">The snapshot's number.</param>
internal readonly record struct ChangeContext(uint Id, long Since);
