using Cairn.Maps;

namespace Cairn.Pg.Scrub;

/// <summary>How many bad copies scrubs found on one OSD.</summary>
/// <param name="Store">The uuid that the OSD had then. The count does not apply to a disk that replaces it.</param>
/// <param name="Errors">Those that a scrub sees.</param>
/// <param name="DeepErrors">The errors that only a deep scrub finds.</param>
public readonly record struct BadCopies(OsdId Osd, Guid Store, int Errors, int DeepErrors);
