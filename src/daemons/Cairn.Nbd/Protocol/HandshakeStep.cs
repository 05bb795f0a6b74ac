using System.Collections.Immutable;

namespace Cairn.Nbd.Protocol;

/// <summary>The server's next action in a handshake, after it has sent <paramref name="Reply"/>.</summary>
internal abstract record HandshakeStep(ReadOnlyMemory<byte> Reply);

/// <summary>Continues reading.</summary>
internal sealed record ContinueStep(ReadOnlyMemory<byte> Reply) : HandshakeStep(Reply);

/// <summary>
/// Looks up an export, and then calls <see cref="NbdHandshake.OnExportFound"/> or <see cref="NbdHandshake.Reject"/>.
/// </summary>
/// <param name="IsForTransmission">Whether the client wants to use the export rather than only query it.</param>
/// <param name="IncludeSnapshots">
/// Whether the client needs <see cref="ExportInfo.Snapshots"/>, which takes extra work to list.
/// </param>
internal sealed record FindExportStep(string Name, bool IsForTransmission, bool IncludeSnapshots = false)
    : HandshakeStep(default(ReadOnlyMemory<byte>))
{
    /// <summary>The dirty bitmaps that the client has selected for this export.</summary>
    public ImmutableArray<DirtyBitmapContext> DirtyBitmaps { get; init; } = [];
}

/// <summary>Lists the exports for <see cref="NbdHandshake.OnExportsListed"/>.</summary>
internal sealed record ListExportsStep() : HandshakeStep(default(ReadOnlyMemory<byte>));

/// <summary>Starts TLS, and then calls <see cref="NbdHandshake.OnTlsStarted"/>.</summary>
internal sealed record StartTlsStep(ReadOnlyMemory<byte> Reply) : HandshakeStep(Reply);

/// <summary>Enters the transmission phase with the export that was found last.</summary>
internal sealed record StartTransmissionStep(ReadOnlyMemory<byte> Reply, NegotiatedOptions NegotiatedOptions)
    : HandshakeStep(Reply);

/// <summary>Closes the connection.</summary>
internal sealed record DisconnectStep(ReadOnlyMemory<byte> Reply) : HandshakeStep(Reply);

/// <summary>The options that the client and server negotiated.</summary>
/// <param name="Structured">
/// Whether structured replies are enabled, so that reads are answered in chunks and errors carry a message.
/// </param>
/// <param name="HasAllocation">Whether the client may query block allocation (<c>base:allocation</c>).</param>
internal readonly record struct NegotiatedOptions(bool Structured, bool HasAllocation)
{
    /// <summary>The snapshots for which the client may query changed blocks (<c>qemu:dirty-bitmap:NAME</c>).</summary>
    public ImmutableArray<DirtyBitmapContext> DirtyBitmaps { get; init; }

    /// <summary>Whether the client may request block status.</summary>
    public bool HasContexts => HasAllocation || !DirtyBitmaps.IsDefaultOrEmpty;
}

/// <summary>A metadata context that reports the changes since a snapshot.</summary>
/// <param name="Id">The context ID used in replies.</param>
/// <param name="Since">The snapshot ID.</param>
internal readonly record struct DirtyBitmapContext(uint Id, long Since);
