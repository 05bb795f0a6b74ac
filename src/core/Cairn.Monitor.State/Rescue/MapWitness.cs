using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Auth;

namespace Cairn.Monitor.State.Rescue;

/// <summary>The sources of a monitor recovery whose newest maps have the same <see cref="AccessSummary"/>.</summary>
/// <param name="Sources">Their names, such as "osd.3".</param>
/// <param name="Map">The map of one of them.</param>
public sealed record MapWitness(ImmutableArray<string> Sources, OsdMap Map);
