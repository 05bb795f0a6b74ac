namespace Cairn.Osd.Smart;

/// <summary>The outcome of one SMART check of one disk.</summary>
/// <param name="Warnings">Clauses about the disk. A healthy disk has none.</param>
internal sealed record SmartResult(string Model, string Serial, string[] Warnings, DateTimeOffset CheckedAt);
