//! Converts Debezium's geometric values to the text of PostgreSQL and PostGIS.

use thalweg_formats::Json;

use crate::value::spelling::read_binary;

/// The beginnings of little-endian well-known binary (WKB): a line string, and a polygon with one ring.
const LINE_STRING: &[u8] = &[1, 2, 0, 0, 0];
const SIMPLE_POLYGON: &[u8] = &[1, 3, 0, 0, 0, 1, 0, 0, 0];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    Point,
    Circle,
    Line,
    Box,
    /// Also a line segment.
    Path,
    Polygon,
    PostGis,
}

impl Shape {
    pub(super) fn named(name: &str) -> Option<Shape> {
        Some(match name {
            "point" => Shape::Point,
            "circle" => Shape::Circle,
            "line" => Shape::Line,
            "box" => Shape::Box,
            "path" | "lseg" => Shape::Path,
            "polygon" => Shape::Polygon,
            "geometry" | "geography" => Shape::PostGis,
            _ => return None,
        })
    }

    /// `None` if the value does not have this shape.
    pub(super) fn literal(self, value: Json<'_>) -> Option<String> {
        let field = |name| value.get(name).filter(|field| !field.is_null())?.to_text();
        let extension = |name| value.get("extensions")?.get(name)?.text();
        let wkb = || read_binary(value.get("wkb")?);
        Some(match self {
            Shape::Point => format!("({},{})", field("x")?, field("y")?),
            Shape::Circle => format!("<{},{}>", Shape::Point.literal(value.get("center")?)?, field("radius")?),
            Shape::Line => format!("{{{},{},{}}}", field("a")?, field("b")?, field("c")?),
            Shape::Box => {
                let corners = points(&wkb()?, SIMPLE_POLYGON)?;
                (extension("type")? == "box").then_some(format!("{},{}", corners.first()?, corners.get(2)?))?
            }
            Shape::Path => {
                let points = points(&wkb()?, LINE_STRING)?.join(",");
                if extension("closed").as_deref() == Some("true") {
                    format!("({points})")
                } else {
                    format!("[{points}]")
                }
            }
            // A ring ends with a copy of its first point.
            Shape::Polygon => format!("({})", points(&wkb()?, SIMPLE_POLYGON)?.split_last()?.1.join(",")),
            Shape::PostGis => {
                let srid = field("srid").map(|srid| format!("SRID={srid};"));
                srid.unwrap_or_default() + &base16ct::upper::encode_string(&wkb()?)
            }
        })
    }
}

fn points(wkb: &[u8], header: &[u8]) -> Option<Vec<String>> {
    let (count, coordinates) = wkb.strip_prefix(header)?.split_first_chunk()?;
    let pairs = coordinates.as_chunks::<8>().0.as_chunks::<2>().0;
    let point = |[x, y]: &[[u8; 8]; 2]| format!("({:?},{:?})", f64::from_le_bytes(*x), f64::from_le_bytes(*y));
    (pairs.len() == u32::from_le_bytes(*count) as usize).then(|| pairs.iter().map(point).collect())
}
