namespace Cairn.Admin.Operations;

/// <summary>The local file or device that a user allows a resumed import or export to open.</summary>
/// <param name="Path">The path, which may be relative to the working directory.</param>
/// <param name="Access"><see cref="FileAccess.Read"/> for an import, or <see cref="FileAccess.Write"/> for an export.</param>
public sealed record TransferFile(string Path, FileAccess Access);
