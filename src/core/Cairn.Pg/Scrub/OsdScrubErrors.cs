using Cairn.Maps;

namespace Cairn.Pg.Scrub;

/// <summary>The number of inconsistent objects that scrubs found on one OSD.</summary>
/// <param name="Store">The OSD's uuid at the time. The counts do not apply to a replacement disk.</param>
/// <param name="Errors">The errors that a shallow scrub finds.</param>
/// <param name="DeepErrors">The errors that only a deep scrub finds.</param>
public readonly record struct OsdScrubErrors(OsdId Osd, Guid Store, int Errors, int DeepErrors);
